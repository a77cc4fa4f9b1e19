/** Stacks that name the function's source instead of its bundle.
 *
 * Job: from `install` on, every stack of this thread ends where the platform's own frames begin, and places in the bundle
 * of `follow` are those of its source map: an inline one, or the file that its last line names.
 * Boundary: a map is read when a stack with a new place is asked for, never before, and what stays in memory is the text of
 * the places. Without a map a stack names the bundle. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { fileURLToPath, pathToFileURL } from "node:url"
import { inspect } from "node:util"
import * as Control from "./Control.ts"
import * as SourceMap from "./SourceMap.ts"

interface Map3 {
  readonly mappings: string
  readonly sources: ReadonlyArray<string>
}

/** Places whose text is kept. */
const maxKnown = 2000
/** Larger files are left alone: reading them would take the memory of the function. */
const maxBytes = 48 * 1024 * 1024
const mark = "//# sourceMappingURL="

/** Where the worker's own code is. */
const ours = new URL(".", import.meta.url).href

const read = (path: string): Buffer | undefined => Fs.statSync(path).size > maxBytes ? undefined : Fs.readFileSync(path)

/** The JSON of a bundle's map. */
const textOf = (path: string): string | undefined => {
  const bundle = read(path)
  const start = bundle?.lastIndexOf(mark) ?? -1
  if (bundle === undefined || start === -1) return undefined
  const url = bundle.toString("latin1", start + mark.length).trim()
  const inline = /^data:application\/json[^,]*,/.exec(url)?.[0]
  if (inline === undefined) {
    return /^[a-z]+:/i.test(url)
      ? undefined
      : read(Path.resolve(Path.dirname(path), decodeURIComponent(url)))?.toString()
  }
  const data = url.slice(inline.length)
  return inline.endsWith(";base64,") ? Buffer.from(data, "base64").toString() : decodeURIComponent(data)
}

const isMap = (value: unknown): value is Map3 =>
  typeof value === "object" && value !== null && "mappings" in value && typeof value.mappings === "string"
  && "sources" in value && Array.isArray(value.sources)

const load = (path: string): Map3 | undefined => {
  try {
    const map: unknown = JSON.parse(textOf(path) ?? "null")
    return isMap(map) ? map : undefined
  } catch {
    return undefined
  }
}

/** As the author knows it: a path from where the function lies. */
const nameOf = (source: string): string =>
  source.startsWith("file:") ? fileURLToPath(source) : source.replace(/^(?:\.\.?\/)+/, "")

/** `file:line:column` of the sources of these places in the bundle at `path`, undefined for a place that has none; or
 * undefined if there is no map. */
export const sourcesOf = (
  path: string,
  places: ReadonlyArray<SourceMap.Place>
): ReadonlyArray<string | undefined> | undefined => {
  const map = load(path)
  if (map === undefined) return undefined
  return SourceMap.find(map.mappings, places).map((found) => {
    const name = found === undefined ? undefined : map.sources[found.source]
    return found === undefined || typeof name !== "string" ? undefined : `${nameOf(name)}:${found.line}:${found.column}`
  })
}

interface Bundle {
  readonly path: string
  /** Finds its places in a stack. */
  readonly pattern: RegExp
  /** Texts by place in the bundle; the oldest are forgotten first. */
  readonly known: Map<string, string>
}

let followed: string | undefined
let bundle: Bundle | undefined

/** From now on places in this file become those of its sources. */
export const follow = (path: string): void => {
  followed = path
}

/** Made when a stack is asked for: most functions never fail. */
const makeBundle = (path: string): Bundle => {
  const url = pathToFileURL(path).href.replace(/[^\w/:-]/g, "\\$&")
  return { path, pattern: new RegExp(`${url}:(\\d+):(\\d+)`, "g"), known: new Map() }
}

const learn = ({ known, path, pattern }: Bundle, stack: string): void => {
  const missing = [...stack.matchAll(pattern)].filter(([text]) => !known.has(text))
  if (missing.length === 0) return
  const sources = sourcesOf(path, missing.map(([, line, column]) => ({ line: Number(line), column: Number(column) })))
  if (sources === undefined) {
    bundle = followed = undefined
    return
  }
  for (const [index, [text]] of missing.entries()) known.set(text, sources[index] ?? text)
  for (const oldest of known.keys()) {
    if (known.size <= maxKnown) return
    known.delete(oldest)
  }
}

/** Without the frames of the platform below those of the function, and with its sources. */
const tidy = (stack: string): string => {
  const own = stack.indexOf(ours)
  const above = own === -1 ? -1 : stack.lastIndexOf("\n    at ", own)
  const kept = above <= 0 || !stack.slice(0, above).includes("\n    at ") ? stack : stack.slice(0, above)
  if (followed === undefined) return kept
  bundle ??= makeBundle(followed)
  const { known, pattern } = bundle
  learn(bundle, kept)
  return kept.replace(pattern, (text) => known.get(text) ?? text)
}

export const install = (): void => {
  const plain: typeof Error.prepareStackTrace = Reflect.get(Error, "prepareStackTrace")
  if (plain === undefined) return
  Error.prepareStackTrace = (error, frames) => {
    const stack: unknown = plain(error, frames)
    return typeof stack === "string" ? tidy(stack) : stack
  }
}

/** What is wrong with a function as a whole, or with what it returned. The message says it all: the stack is ours. */
export class Mistake extends Error {}

/** An error for the log, with its causes, as Node prints it. */
export const describe = (error: unknown): string => {
  if (error instanceof Mistake) return error.message
  try {
    const text = error instanceof Error
      ? inspect(error, { maxStringLength: Control.MaxMessage })
      : `thrown: ${inspect(error)}`
    return text.slice(0, Control.MaxMessage)
  } catch {
    return "an error that cannot be printed"
  }
}
