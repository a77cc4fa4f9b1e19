/** Deploys dropped or selected files. Each file must be a self-contained module. Use `shoal deploy` for code that needs
 * bundling. */
import * as Client from "./Client.ts"
import { type Element, h } from "./Dom.ts"
import * as Polling from "./Polling.ts"
import * as Scope from "./Scope.ts"
import { changed, state } from "./State.ts"
import * as Text from "./Text.ts"
import * as Toasts from "./Toasts.ts"

export const example = `export default (request) => {
  const name = new URL(request.url).searchParams.get("name") ?? "world"
  return new Response(\`Hello, \${name}!\\n\`)
}
`

const maxBytes = 16 * 1024 * 1024
/** The request timeout, which leaves the node enough time to run the startup check. */
const timeoutMs = 60_000

const texts = (value: unknown): ReadonlyArray<string> =>
  Array.isArray(value) ? value.map(String).slice(-6).map(Text.sanitize) : typeof value === "string" ? [value] : []

/** Says what a new version takes from a function that exists. Returns undefined if there is none. */
const describeExisting = async (name: string): Promise<ReadonlyArray<string> | undefined> => {
  const found = await Client.fetchJson("GET /system/functions/:name", { params: { name } }).catch((error: unknown) => {
    if (error instanceof Client.RequestError && error.answer["reason"] === "not-found") return undefined
    throw error
  })
  if (found === undefined) return undefined

  const { domains = [], options, origins } = found
  const { package: packageName, remote = packageName } = origins?.source ?? {}
  const source = options?.project === undefined ? remote : `the project ${options.project.name}`
  return [
    ...source === undefined ? [] : [`It was deployed from ${source}.`],
    ...domains.length === 0 ? [] : [`It serves ${domains.slice(0, 5).join(", ")}.`],
    "This file replaces its code, and gets its variables, secrets, settings and data."
  ].map(Text.sanitize)
}

const send = async (file: string, code: Uint8Array): Promise<void> => {
  const service = Text.functionName(file)
  const bad = (title: string, ...lines: ReadonlyArray<string>) => Toasts.show({ kind: "bad", title, lines })
  if (Scope.isPreview()) return void bad("A file can only be deployed to production", "Use shoal deploy for a preview.")
  if (!/\.[cm]?[jt]s$/.test(file)) return void bad(`${file} is not a .js or .ts file`)
  if (service === "") return void bad(`The file name ${file} must contain a letter or digit`)
  if (code.length > maxBytes) return void bad(`${file} is larger than ${Text.size(maxBytes)}`)
  let id: number | undefined
  try {
    const lines = await describeExisting(service)
    const takeOver = lines !== undefined
    if (takeOver && !await Toasts.ask({ title: `Replace ${service}?`, lines }, "Replace")) return

    id = Toasts.show({ kind: "busy", title: `Starting ${service} …`, lines: [] })
    const typescript = /\.[cm]?ts$/.test(file) || undefined
    const { kept = [] } = await Client.fetchJson("POST /system/functions", {
      signal: AbortSignal.timeout(timeoutMs),
      payload: { service, bundle: Client.base64(code), typescript, isNameDerived: true, takeOver }
    })
    const notes = kept.length === 0 ? [] : [`Kept: ${kept.join(", ")}`]
    const shown = Toasts.show({ kind: "good", title: `${service} is live`, lines: notes }, id)
    setTimeout(() => Toasts.dismiss(shown), 6000)
  } catch (error) {
    const { answer = {}, message } = error as Partial<Client.RequestError> & Error
    Toasts.show({ kind: "bad", title: message, lines: [...texts(answer["remedy"]), ...texts(answer["lines"])] }, id)
  }
  await Polling.refresh()
}

export const deployExample = (): Promise<void> => send("hello.js", new TextEncoder().encode(example))

const deployAll = async (files: Iterable<File>): Promise<void> => {
  for (const file of files) await send(file.name, new Uint8Array(await file.arrayBuffer()))
}

/** Makes the whole page a drop target. */
export const start = (): void => {
  let leaving: ReturnType<typeof setTimeout> | undefined
  const show = (isDropping: boolean) => {
    clearTimeout(leaving)
    if (state.isDropping === isDropping) return
    state.isDropping = isDropping
    changed()
  }
  document.addEventListener("dragover", (event) => {
    if (event.dataTransfer?.types.includes("Files") !== true || state.phase !== "open") return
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
    if (state.phase === "open") void deployAll([...event.dataTransfer?.files ?? []])
  })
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
      on: {
        change: ({ target }: { readonly target: HTMLInputElement }) => {
          void deployAll([...target.files ?? []])
          target.value = ""
        }
      }
    }),
    "Deploy a file"
  )
