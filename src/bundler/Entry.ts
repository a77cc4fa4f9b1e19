/** Resolves a path to a function's entry file and default name.
 *
 * A directory's entry file comes from `exports`, `main` or the start script in package.json. Conventional file
 * names such as `index.ts` are the fallback. */
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import { fileError } from "./Diagnostic.ts"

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

const isFile = (path: string): Promise<boolean> => Fs.stat(path).then((found) => found.isFile(), () => false)

/** Lists the files that a path may refer to. For example, `server` may mean `server.ts` or `server/index.js`, and
 * `server.js` may mean `server.ts` if the project has not been built. */
const candidatePaths = (path: string): ReadonlyArray<string> => [
  path,
  ...sources.map((extension) => path + extension),
  ...(/\.[mc]?jsx?$/.test(path) ? [path.replace(/js(x?)$/, "ts$1")] : []),
  ...sources.map((extension) => Path.join(path, `index${extension}`))
]

const find = async (paths: ReadonlyArray<string>): Promise<string | undefined> => {
  for (const path of paths) if (sources.includes(Path.extname(path)) && await isFile(path)) return path
  return undefined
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
  /** The words of the start script, one of which may be the entry file. */
  readonly start: ReadonlyArray<string>
}

const readEntryHints = async (folder: string): Promise<EntryHints> => {
  const file = Path.join(folder, "package.json")
  const text = await Fs.readFile(file, "utf8").catch(() => "{}")
  let manifest: unknown
  try {
    manifest = JSON.parse(text.replace(/^\ufeff/, ""))
  } catch (cause) {
    throw fileError(file, `is not valid JSON${cause instanceof Error ? `: ${cause.message}` : ""}`)
  }
  if (typeof manifest !== "object" || manifest === null) return { main: [], start: [] }
  const exported = "exports" in manifest ? manifest.exports : undefined
  const main = "main" in manifest && typeof manifest.main === "string" ? [manifest.main] : []
  const scripts = "scripts" in manifest ? manifest.scripts : undefined
  const start = typeof scripts === "object" && scripts !== null && "start" in scripts ? String(scripts.start) : ""
  return {
    main: [...conditions.flatMap((wanted) => targets(exported, wanted)), ...main],
    start: start.split(/[\s"']+/).filter((word) => /^[\w.][\w./-]*$/.test(word))
  }
}

/** Finds a directory's entry file from its package.json, falling back to conventional top-level file names. */
export const findIn = async (folder: string): Promise<string | undefined> => {
  const { main, start } = await readEntryHints(folder)
  return find([
    ...[...main, ...start].flatMap((name) => candidatePaths(Path.join(folder, name))),
    ...entries.map((name) => Path.join(folder, name))
  ])
}

export const entryOf = async (path: string): Promise<string> => {
  const stat = await Fs.stat(path).catch(() => undefined)
  if (stat === undefined) {
    const found = await find(candidatePaths(path))
    if (found === undefined) throw fileError(path, "does not exist or cannot be read")
    return found
  }
  if (!stat.isDirectory()) {
    if (!sources.includes(Path.extname(path))) {
      throw fileError(path, `is not a supported source file: use one of the extensions ${sources.join(", ")}`)
    }
    return path
  }
  const { main: named } = await readEntryHints(path)
  const found = await findIn(path) ?? await find(nestedEntries.map((name) => Path.join(path, name)))
  if (found !== undefined) return found
  throw fileError(
    path,
    named.length === 0
      ? `has no entry file: set "main" in its package.json, add one of ${listed}, ` +
        `or set "command" in function.json`
      : `is missing ${named[0]}, the entry point listed in its package.json: build the project first`
  )
}
