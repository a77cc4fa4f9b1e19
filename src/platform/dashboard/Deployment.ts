/** Deploys dropped or selected files. Each file must be a self-contained module. Use `shoal deploy` for code that needs
 * bundling. */
import * as Action from "./Action.ts"
import * as Address from "./Address.ts"
import * as Client from "./Client.ts"
import { changed, type Child, type Element, h } from "./Dom.ts"
import type { Question } from "./Question.ts"
import type { Scope } from "./Scope.ts"
import * as Text from "./Text.ts"
import * as Toasts from "./Toasts.ts"

export const example = `export default (request) => {
  const name = new URL(request.url).searchParams.get("name") ?? "world"
  return new Response(\`Hello, \${name}!\\n\`)
}
`

const maxBytes = 16 * 1024 * 1024

/** The scope of the latest render, which is undefined while the page is locked. */
let shown: Scope | undefined
let isDropping = false
/** Files deploy one at a time, so that the last version of a file is the one that stays live. */
let lastDeploy: Promise<unknown> = Promise.resolve()

/** Says what a new version takes from a function that exists. Returns undefined if there is none. */
const askToReplace = async (name: string): Promise<Question | undefined> => {
  const found = await Client.send("GET /system/functions/:name", { params: { name } }).catch((error: unknown) => {
    if (error instanceof Client.RequestError && error.answer["reason"] === "not-found") return undefined
    throw error
  })
  if (found === undefined) return undefined

  const { domains = [], options, origins } = found
  const { package: packageName, remote = packageName } = origins?.source ?? {}
  const source = options?.project === undefined ? remote : `the project ${options.project.name}`
  const lines = [
    ...source === undefined ? [] : [`It was deployed from ${source}.`],
    ...domains.length === 0 ? [] : [`It serves ${domains.slice(0, 5).join(", ")}.`],
    "This file replaces its code, and gets its variables, secrets, settings and data."
  ]
  return { title: `Replace ${name}?`, lines: lines.map(Text.sanitize), yes: "Replace" }
}

/** A browser refuses to read a file that has changed since it was chosen. */
const read = (file: File): Promise<string> =>
  file.bytes().then((bytes) => bytes.toBase64(), () => {
    throw new Client.RequestError(400, `${file.name} has changed or cannot be read. Choose it again.`)
  })

const deploy = (file: File, label = "Deploy"): Action.Action => {
  const service = Text.functionName(file.name)
  let takeOver = false
  return {
    subject: `deploy ${service}`,
    label,
    title: `Deploy ${service}`,
    question: async () => {
      const question = await askToReplace(service)
      takeOver = question !== undefined
      return question
    },
    run: async () => {
      const typescript = /\.[cm]?ts$/.test(file.name) || undefined
      const payload = { service, bundle: await read(file), typescript, isNameDerived: true, takeOver }
      const { kept = [] } = await Client.send("POST /system/functions", { payload })
      const isElsewhere = !takeOver && shown?.current !== undefined
      return {
        title: `${service} is live`,
        lines: [
          ...kept.length === 0 ? [] : [`Kept: ${kept.join(", ")}`],
          ...isElsewhere ? ["It belongs to no project, so it is listed under “No project”."] : []
        ],
        link: ["Open it", Address.of({ path: `/apps/${service}` })]
      }
    }
  }
}

const findObstacle = ({ name, size }: File): Toasts.Message | undefined => {
  // The address may name a preview that has since been removed.
  if (shown?.current?.preview !== undefined || Address.get("environment") !== undefined) {
    return { title: "A file can only be deployed to production", lines: ["Use shoal deploy for a preview."] }
  }
  if (!/\.[cm]?[jt]s$/.test(name)) return { title: `${name} is not a .js or .ts file` }
  if (Text.functionName(name) === "") return { title: `The file name ${name} must contain a letter or digit` }
  return size > maxBytes ? { title: `${name} is larger than ${Text.size(maxBytes)}` } : undefined
}

const deployAll = (files: Iterable<File>): void => {
  for (const file of files) {
    const obstacle = findObstacle(file)
    if (obstacle === undefined) lastDeploy = lastDeploy.then(() => Action.attempt(deploy(file)))
    else Toasts.show("bad", obstacle)
  }
}

export const renderExampleButton = (): Element =>
  Action.button(deploy(new File([example], "hello.js"), "Deploy hello"), "primary")

/** Makes the whole page a drop target. */
export const start = (): void => {
  let leaving: ReturnType<typeof setTimeout> | undefined
  const show = (isOver: boolean) => {
    clearTimeout(leaving)
    isDropping = isOver
    changed()
  }
  document.addEventListener("dragover", (event) => {
    if (event.dataTransfer?.types.includes("Files") !== true || shown === undefined) return
    event.preventDefault()
    show(true)
  })
  // Debounced, because dragleave fires for every element that the pointer crosses.
  document.addEventListener("dragleave", () => {
    clearTimeout(leaving)
    leaving = setTimeout(() => show(false), 100)
  })
  document.addEventListener("drop", (event) => {
    event.preventDefault()
    show(false)
    if (shown !== undefined) deployAll([...event.dataTransfer?.files ?? []])
  })
}

export const renderTarget = (scope: Scope | undefined): Child => {
  shown = scope
  return isDropping && h("div", { class: "drop" }, h("strong", {}, "Drop to deploy"))
}

export const renderFilePicker = (): Element =>
  h(
    "label",
    { class: "choose", title: "You can also drop a file anywhere on this page" },
    h("input", {
      class: "unseen",
      type: "file",
      multiple: true,
      accept: ".js,.mjs,.cjs,.ts,.mts,.cts",
      onChange: ({ target }: { readonly target: HTMLInputElement }) => {
        deployAll([...target.files ?? []])
        target.value = ""
      }
    }),
    "Deploy a file"
  )
