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

const send = async (file: string, code: Uint8Array): Promise<void> => {
  const service = Text.functionName(file)
  const bad = (title: string, ...lines: ReadonlyArray<string>) => Toasts.show({ kind: "bad", title, lines })
  if (Scope.isPreview()) return void bad("A file can only be deployed to production", "Use shoal deploy for a preview.")
  if (!/\.[cm]?[jt]s$/.test(file)) return void bad(`${file} is not a .js or .ts file`)
  if (service === "") return void bad(`The file name ${file} must contain a letter or digit`)
  if (code.length > maxBytes) return void bad(`${file} is larger than ${Text.size(maxBytes)}`)
  const id = Toasts.show({ kind: "busy", title: `Starting ${service} …`, lines: [] })
  try {
    await Client.fetchJson("POST /system/functions", {
      signal: AbortSignal.timeout(timeoutMs),
      payload: { service, bundle: Client.base64(code), typescript: /\.[cm]?ts$/.test(file) || undefined }
    })
    Toasts.show({ kind: "good", title: `${service} is live`, lines: [] }, id)
    setTimeout(() => Toasts.dismiss(id), 6000)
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
