/** Inlines imports of non-code files, such as `import page from "./page.html"`.
 *
 * A `.wasm` file becomes a `WebAssembly.Module`, a text file becomes a string, and a JSON file is parsed. Anything else
 * becomes a `Uint8Array`. The attribute `with { type: "text" | "bytes" | "json" }` overrides this. */
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import type { Plugin } from "rolldown"
import * as TextFile from "../os/text/TextFile.ts"
import { fileError } from "./Diagnostic.ts"
import * as Syntax from "./Syntax.ts"

/** Node.js has this global, but its type definitions omit it. */
declare const WebAssembly: { readonly validate: (bytes: Uint8Array) => boolean }

type Kind = "text" | "bytes" | "json" | "wasm"

const kinds: Readonly<Record<string, Kind>> = { text: "text", bytes: "bytes", json: "json" }
const texts = new Set([".html", ".htm", ".txt", ".sql", ".md"])
const code = /\.(?:[mc]?[jt]s|[jt]sx|node)$/i
export const marked = /\?shoal-type=(text|bytes|json)$/

const kindOf = (file: string): Kind => {
  const extension = Path.extname(file).toLowerCase()
  if (extension === ".json") return "json"
  return extension === ".wasm" ? "wasm" : texts.has(extension) ? "text" : "bytes"
}

const decode = (file: string, bytes: Uint8Array): string => {
  const text = TextFile.decode(bytes)
  if (text === undefined) {
    throw fileError(file, `is not UTF-8 text: save it as UTF-8, or import it with { type: "bytes" }`)
  }
  return text
}

const inline = (bytes: Uint8Array): string => JSON.stringify(Buffer.from(bytes).toString("base64"))

const parseJson = (file: string, text: string): unknown => {
  try {
    return JSON.parse(text)
  } catch (cause) {
    throw fileError(file, `is not valid JSON${cause instanceof Error ? `: ${cause.message}` : ""}`)
  }
}

const moduleOf = async (file: string, kind: Kind): Promise<string> => {
  const bytes = await Fs.readFile(file).catch((cause: unknown) => {
    const [, path = "", query] = /^(.*)(\?[^/\\]*)$/s.exec(file) ?? []
    if (query !== undefined) {
      const remedy = `remove it, and choose the content with { type: "text" } or { type: "bytes" } if necessary`
      throw fileError(path, `is imported with ${query}, which is not supported: ${remedy}`)
    }
    throw fileError(file, `cannot be read: ${cause instanceof Error ? cause.message : String(cause)}`)
  })
  if (kind === "text") return `export default ${JSON.stringify(decode(file, bytes))}`
  if (kind === "json") return `export default ${JSON.stringify(parseJson(file, decode(file, bytes)))}`
  if (kind === "bytes") {
    const encoded = inline(bytes)
    return `import { Buffer } from "node:buffer"\nexport default new Uint8Array(Buffer.from(${encoded}, "base64"))`
  }
  if (!WebAssembly.validate(bytes)) throw fileError(file, "is not a WebAssembly module")
  return `import { Buffer } from "node:buffer"
export default new WebAssembly.Module(Buffer.from(${inline(bytes)}, "base64"))`
}

/** Copies each import's `type` attribute into its specifier, where the other hooks can see it. */
export const mark = (source: string, id: string): string | undefined => {
  const edits: Array<Syntax.Edit> = []
  for (const { attributes, source: path } of Syntax.imports(Syntax.parse(source, id))) {
    const type = attributes.get("type")
    if (type === undefined || (type === "json" && path.value.endsWith(".json"))) continue
    const kind = Object.hasOwn(kinds, type) ? kinds[type] : undefined
    if (kind === undefined) {
      throw fileError(id, `imports ${path.value} as "${type}", but only text, bytes and json are supported`)
    }
    edits.push({ start: path.start, end: path.end, text: JSON.stringify(`${path.value}?shoal-type=${kind}`) })
  }
  return edits.length === 0 ? undefined : Syntax.edit(source, edits)
}

/** Whether importing a file yields its content rather than running it. */
export const isAsset = (file: string): boolean => Path.extname(file) !== "" && !code.test(file)

/** Generates the module for an asset. `id` is the file's path, followed by its marker if it has one. */
export const load = (id: string): Promise<string> => {
  const file = id.replace(marked, "")
  return moduleOf(file, kinds[marked.exec(id)?.[1] ?? ""] ?? kindOf(file))
}

export const plugin: Plugin = {
  name: "shoal-contents",
  transform: {
    // Skips "with {@link" in comments. Parsing Effect's largest modules takes longer than bundling them.
    filter: { code: /\bwith\s*:?\s*\{(?:[^@]|$)/ },
    handler: (source, id) => {
      const code = mark(source, id)
      return code === undefined ? null : { code, map: null }
    }
  },
  resolveId: {
    filter: { id: marked },
    async handler(specifier, importer, { kind }) {
      const found = await this.resolve(specifier.replace(marked, ""), importer, { kind, skipSelf: true })
      return found === null || found.external ? found : { id: found.id + (marked.exec(specifier)?.[0] ?? "") }
    }
  },
  load: {
    filter: { id: { include: /^[^\0]*\.[^./\\]+$/, exclude: code } },
    async handler(id) {
      if (!Path.isAbsolute(id)) return null
      this.addWatchFile(id.replace(marked, ""))
      return /\.json$/i.test(id)
        ? { code: decode(id, await Fs.readFile(id)), moduleType: "json" }
        : { code: await load(id), moduleType: "js" }
    }
  }
}
