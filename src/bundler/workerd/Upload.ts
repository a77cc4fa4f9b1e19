/** Reads the form that Wrangler would upload to Cloudflare, so that workerd gets exactly the same modules. */
import type * as Config from "./Config.ts"

/** Adds a file to the deploy. */
export type Embed = (content: string | Uint8Array) => Config.Embed

interface Metadata {
  readonly main_module?: string
  /** Set for a script in the service worker format. */
  readonly body_part?: string
  readonly bindings?: ReadonlyArray<{ readonly name: string; readonly type: string; readonly part?: string }>
}

const moduleTypes: Readonly<Record<string, string>> = {
  "application/javascript+module": "esModule",
  "application/javascript": "commonJsModule",
  "application/wasm": "wasm",
  "application/octet-stream": "data",
  "text/plain": "text"
}
const blobTypes: Readonly<Record<string, string>> = { wasm_module: "wasmModule", text_blob: "text", data_blob: "data" }

interface Uploaded {
  readonly code: Config.Worker
  readonly usesWaitUntil: boolean
}

/** Returns a Worker's code, and the bindings that hold files. */
export const read = async (bytes: Buffer<ArrayBuffer>, embed: Embed): Promise<Uploaded> => {
  const boundary = bytes.toString("latin1", 2, bytes.indexOf("\r\n"))
  const form = await new Response(bytes, { headers: { "content-type": `multipart/form-data; boundary=${boundary}` } })
    .formData()
  let metadata: Metadata = {}
  const parts = new Map<string | undefined, { readonly type: string; readonly file: Config.Embed }>()
  for (const [name, part] of form) {
    if (typeof part === "string") metadata = JSON.parse(part)
    else if (part.type !== "application/source-map") {
      const type = moduleTypes[part.type]
      if (type === undefined) {
        throw new Error(`${name} is ${part.type}, but only JavaScript and WebAssembly are supported`)
      }
      parts.set(name, { type, file: embed(await part.bytes()) })
    }
  }
  const { body_part: script, main_module: main } = metadata
  const bindings = (metadata.bindings ?? []).flatMap(({ name, part, type }) =>
    blobTypes[type] === undefined ? [] : { name, [blobTypes[type]]: parts.get(part)?.file }
  )
  // The router of every Pages project passes the method on.
  const usesWaitUntil = bytes.toString("latin1").replace("waitUntil: workerContext.waitUntil.bind(", "").includes(
    "waitUntil"
  )
  if (script !== undefined) return { code: { serviceWorkerScript: parts.get(script)?.file, bindings }, usesWaitUntil }
  const modules = [...parts].sort(([a], [b]) => Number(b === main) - Number(a === main))
    .map(([name = "", { file, type }]) => ({ name: name.replace(/^\.\//, ""), [type]: file }))
  return { code: { modules, bindings }, usesWaitUntil }
}
