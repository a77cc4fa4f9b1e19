/** Maps stack traces back to the function's source and removes Shoal's own frames.
 *
 * The source map is read only when a trace contains a position that has not been seen before. The mapped positions are
 * cached, but the map itself is not. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { fileURLToPath, pathToFileURL } from "node:url"
import { inspect } from "node:util"
import * as Bounded from "../../os/Bounded.ts"
import * as Control from "./channel/Control.ts"
import * as FunctionScope from "./guest/FunctionScope.ts"
import * as SourceMap from "./guest/SourceMap.ts"

interface Map3 {
  readonly mappings: string
  readonly sources: ReadonlyArray<string>
}

const maxCached = 2000
/** Larger files are not source mapped, because reading them would count toward the function's memory limit. */
const maxBytes = 48 * 1024 * 1024
const mark = "//# sourceMappingURL="

/** Stack frames under this URL are treated as Shoal's own, so this file must stay in the same directory as the worker's
 * entry point. */
const executorUrl = new URL(".", import.meta.url).href
/** The bindings' code, when Shoal runs from its sources. A build puts it under `executorUrl`. */
const sdkUrl = new URL("../../sdk/", executorUrl).href

const read = (path: string): Buffer | undefined => Fs.statSync(path).size > maxBytes ? undefined : Fs.readFileSync(path)

/** Reads a bundle's inline or external source map. */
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

const nameOf = (source: string): string =>
  source.startsWith("file:") ? fileURLToPath(source) : source.replace(/^(?:\.\.?\/)+/, "")

/** Maps bundle positions to `file:line:column`. Returns undefined if the bundle has no source map. */
export const sourcesOf = (
  path: string,
  places: ReadonlyArray<SourceMap.Position>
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
  /** Matches the bundle's positions in a stack trace. */
  readonly pattern: RegExp
  /** Caches source locations by bundle position. The oldest are evicted first. */
  readonly known: Map<string, string>
}

interface Followed {
  /** Cleared once the bundle turns out to have no source map. */
  path?: string | undefined
  fragment?: string
  /** Prepared for the first stack trace. */
  bundle?: Bundle
}

const followed = FunctionScope.local((): Followed => ({}))

/** Enables source mapping for the bundle at `path`. Its URL's `fragment` is removed from stack traces. */
export const follow = (path: string, fragment = ""): void => void Object.assign(followed(), { path, fragment })

export const isFollowing = (): boolean => followed().path !== undefined

const makeBundle = (path: string): Bundle => {
  const url = pathToFileURL(path).href.replace(/[^\w/:-]/g, "\\$&")
  return { path, pattern: new RegExp(`${url}:(\\d+):(\\d+)`, "g"), known: new Map() }
}

export const isOwnFile = (url: string): boolean => url.startsWith(executorUrl)

const cachePositions = ({ known, path, pattern }: Bundle, stack: string): void => {
  const missing = [...stack.matchAll(pattern)].filter(([text]) => !known.has(text))
  if (missing.length === 0) return
  const sources = sourcesOf(path, missing.map(([, line, column]) => ({ line: Number(line), column: Number(column) })))
  if (sources === undefined) {
    followed().path = undefined
    return
  }
  for (const [index, [text]] of missing.entries()) known.set(text, sources[index] ?? text)
  Bounded.trim(known, maxCached)
}

const isFrame = (line: string): boolean => line.startsWith("    at ")

const isShoals = (line = ""): boolean => line.includes(executorUrl) || line.includes(sdkUrl)

const isFunctionsFrame = (line: string): boolean =>
  isFrame(line) && /:\d+:\d+\)?$/.test(line) && !/[( ]node:/.test(line) && !isShoals(line)

/** An error that a binding has thrown starts at the function's call of it, if the trace reaches that far. */
const skipBinding = (stack: string): string => {
  const lines = stack.split("\n")
  const first = lines.findIndex(isFrame)
  const caller = isShoals(lines[first]) ? lines.findIndex(isFunctionsFrame) : -1
  return caller === -1 ? stack : lines.toSpliced(first, caller - first).join("\n")
}

/** Maps the bundle's positions to its sources, and keeps only the frames up to Shoal's first. */
export const tidy = (whole: string): string => {
  const stack = skipBinding(whole)
  const own = stack.indexOf(executorUrl)
  const above = own === -1 ? -1 : stack.lastIndexOf("\n    at ", own)
  const kept = above <= 0 || !stack.slice(0, above).includes("\n    at ") ? stack : stack.slice(0, above)
  const state = followed()
  const plain = kept.replaceAll(`${state.fragment ?? ""}:`, ":")
  if (state.path === undefined) return plain
  const bundle = state.bundle ??= makeBundle(state.path)
  const { known, pattern } = bundle
  cachePositions(bundle, plain)
  return plain.replace(pattern, (text) => known.get(text) ?? text)
}

const hiddenName = "shoalWrapper"

/** Leaves a wrapper out of stack traces. Any other frame of Shoal's ends the trace. */
export const hide = <A extends Function>(wrapper: A): A => Object.defineProperty(wrapper, "name", { value: hiddenName })

export const install = (): void => {
  const plain: typeof Error.prepareStackTrace = Reflect.get(Error, "prepareStackTrace")
  if (plain === undefined) return
  Error.prepareStackTrace = (error, frames) => {
    const stack: unknown = plain(error, frames.filter((frame) => frame.getFunctionName?.() !== hiddenName))
    return typeof stack === "string" ? tidy(stack) : stack
  }
}

/** A misuse of the handler API. It is logged without a stack trace, which would show only Shoal's frames. */
export class UsageError extends Error {}

let appRoot: string | undefined

/** Makes `describe` print paths relative to the app's temporary working directory, so that they match the paths in the
 * user's project. */
export const relativeTo = (root: string): void => {
  appRoot = root
}

const shortenPaths = (text: string): string =>
  appRoot === undefined ? text : text.replaceAll(`${pathToFileURL(appRoot).href}/`, "").replaceAll(`${appRoot}/`, "")

/** Formats an error and its causes for the log. */
export const describe = (error: unknown): string => {
  if (error instanceof UsageError) return error.message
  try {
    const text = error instanceof Error
      ? inspect(error, { maxStringLength: Control.MaxMessage })
      : `thrown: ${inspect(error)}`
    return shortenPaths(text).slice(0, Control.MaxMessage)
  } catch {
    return "the thrown value could not be converted to a string"
  }
}
