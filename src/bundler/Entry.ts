/** Resolves a path to a function's entry file and default name.
 *
 * If a directory declares no command (see `Start`), its entry file comes from `exports` or `main` in package.json, or
 * from the arguments of the development tool in its start script. Conventional names such as `index.ts` come last. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as TextFile from "../os/text/TextFile.ts"
import { fileError } from "./Diagnostic.ts"
import { isDirectory, isFile, read } from "./FileTree.ts"

export const sources = [".ts", ".mts", ".js", ".mjs", ".tsx", ".jsx", ".cts", ".cjs"]

const entries = ["index.ts", "index.mts", "index.js", "index.mjs", "handler.ts", "handler.js"].concat(
  ["index", "handler", "main", "server", "app"].flatMap((name) => sources.map((extension) => `${name}${extension}`))
)
const nestedEntries = entries.map((name) => Path.join("src", name))
const listed = "index.ts, index.js, handler.ts, handler.js, main.ts, main.js, server.js, app.js, src/index.ts"

/** Export conditions, with `import` preferred to `require`. */
const conditions = [new Set(["node", "import", "module-sync", "default"]), new Set(["node", "require", "default"])]

/** Derives a function name from a path: `examples/hello_world.ts` becomes `hello-world`. Returns an empty string if
 * the name has no valid characters. */
export const nameOf = (path: string): string => {
  const base = Path.basename(Path.resolve(path)).replace(/\.[^.]*$/, "")
  const named = /^(index|handler|main)$/.test(base) ? Path.basename(Path.dirname(Path.resolve(path))) : base
  return named.toLowerCase().replace(/[^a-z0-9]+/g, "-").slice(0, 63).replace(/^-+|-+$/g, "")
}

/** Lists the files that a path may refer to. For example, `server` may mean `server.ts` or `server/index.js`, and
 * `server.js` may mean `server.ts` if the project has not been built. */
export const candidatePaths = (path: string): ReadonlyArray<string> => [
  path,
  ...sources.map((extension) => path + extension),
  ...(/\.[mc]?jsx?$/.test(path) ? [path.replace(/js(x?)$/, "ts$1")] : []),
  ...sources.map((extension) => Path.join(path, `index${extension}`))
]

const find = (paths: ReadonlyArray<string>): string | undefined =>
  paths.find((path) => sources.includes(Path.extname(path)) && isFile(path))

/** Finds the source file that a path refers to, even if it has not been compiled. */
export const resolveSource = (path: string): string | undefined => find(candidatePaths(path))

/** Finds the file that `node PATH` runs. */
export const resolveMain = (path: string): string | undefined => {
  const main = isDirectory(path) ? readEntryHints(path).main.slice(-1).map((name) => Path.join(path, name)) : []
  return [path, ...main].flatMap((one) => [one, `${one}.js`]).concat([...main, path].map((one) => `${one}/index.js`))
    .filter(isFile).map((file) => Fs.realpathSync(file))[0]
}

/** Lists the files that an `exports` value can resolve to, in order of preference. */
const targets = (value: unknown, wanted: ReadonlySet<string>): ReadonlyArray<string> => {
  if (typeof value === "string") return [value]
  if (Array.isArray(value)) return value.flatMap((one) => targets(one, wanted))
  if (typeof value !== "object" || value === null) return []
  const keys = Object.entries(value)
  const root = keys.find(([key]) => key === ".")
  if (root !== undefined) return targets(root[1], wanted)
  return keys.flatMap(([key, inner]) => wanted.has(key) ? targets(inner, wanted) : [])
}

interface EntryHints {
  readonly main: ReadonlyArray<string>
  readonly start: string
}

const readEntryHints = (folder: string): EntryHints => {
  const file = Path.join(folder, "package.json")
  const text = isFile(file) ? TextFile.decodeLossy(read(file)) : "{}"
  let manifest: unknown
  try {
    manifest = JSON.parse(text)
  } catch (cause) {
    throw fileError(file, `is not valid JSON${cause instanceof Error ? `: ${cause.message}` : ""}`)
  }
  if (typeof manifest !== "object" || manifest === null) return { main: [], start: "" }
  const exported = "exports" in manifest ? manifest.exports : undefined
  const main = "main" in manifest && typeof manifest.main === "string" ? [manifest.main] : []
  const scripts = "scripts" in manifest ? manifest.scripts : undefined
  const start = typeof scripts === "object" && scripts !== null && "start" in scripts ? String(scripts.start) : ""
  return { main: [...conditions.flatMap((wanted) => targets(exported, wanted)), ...main], start: start.trim() }
}

export const startScriptOf = (folder: string): string | undefined => readEntryHints(folder).start || undefined

/** Finds a directory's entry file from its package.json, falling back to conventional top-level file names. */
export const findIn = (folder: string): string | undefined => {
  const { main, start } = readEntryHints(folder)
  const words = start.split(/[\s"']+/).filter((word) => /^[\w.][\w./-]*$/.test(word))
  return find([
    ...[...main, ...words].flatMap((name) => candidatePaths(Path.join(folder, name))),
    ...entries.map((name) => Path.join(folder, name))
  ])
}

/** Finds an entry file with a conventional name in a directory's `src`. */
export const findNested = (folder: string): string | undefined =>
  find(nestedEntries.map((name) => Path.join(folder, name)))

/** `advice` replaces the default remedy for a directory that has no entry file. */
export const entryOf = (path: string, advice?: string): string => {
  if (!isDirectory(path)) {
    const found = Fs.existsSync(path) ? path : resolveSource(path)
    if (found === undefined) throw fileError(path, "does not exist or cannot be read")
    if (sources.includes(Path.extname(found))) return found
    throw fileError(path, `is not a supported source file: use one of the extensions ${sources.join(", ")}`)
  }
  const found = findIn(path) ?? findNested(path)
  if (found !== undefined) return found
  const [named] = readEntryHints(path).main
  const remedy = `add a start script to its package.json, a Procfile with a "web:" line, or one of ${listed}`
  throw fileError(
    path,
    named === undefined || advice !== undefined
      ? `has no entry file: ${advice ?? remedy}`
      : `is missing ${named}, the entry point listed in its package.json: build the project first`
  )
}
