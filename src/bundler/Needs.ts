/** Determines what a bundled function needs besides its bundle. A function that needs nothing is self-contained. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { displayPath, fileError } from "./Diagnostic.ts"
import * as Entry from "./Entry.ts"
import * as Packages from "./Packages.ts"
import * as Syntax from "./Syntax.ts"
import * as Usage from "./Usage.ts"
import type { WorkerBundle } from "./WorkerBundle.ts"

export interface Need {
  /** Completes the sentence "It runs as a process because ...". */
  readonly reason: string
  /** What the code would need to run in a worker thread: only the bundle, optional files, or required files. `none`
   * means that it cannot run in a worker thread. */
  readonly worker: "bundle" | "optional-files" | "files" | "none"
}

const ownNeeds = (module: string, entry: string, bundle: WorkerBundle): ReadonlyArray<Need> => {
  const program = Entry.sources.includes(Path.extname(module))
    ? Syntax.parse(Fs.readFileSync(module, "utf8"), module)
    : undefined
  if (program === undefined) return []
  const usage = Usage.of(program)
  const name = displayPath(module)
  const folder = Path.dirname(module)
  const project = Packages.projectOf(Path.dirname(entry))
  const needs: Array<Need> = []
  const bases = [project, Path.dirname(entry), folder]
  for (const { isCertain, path } of Usage.referencedPaths(usage, { module, project, bases })) {
    // An ambiguous path may be relative to the working directory, which worker threads share with the node.
    const worker = isCertain ? "files" : "none"
    if (!bundle.modules.has(path)) needs.push({ reason: `${name} refers to ${displayPath(path)}`, worker })
  }
  if (usage.computedImport !== undefined) needs.push({ reason: `${name} loads modules at runtime`, worker: "none" })
  const loaded = [...usage.packages].find((one) => !one.startsWith(".") && Packages.locate(one, folder) !== undefined)
  if (loaded !== undefined) needs.push({ reason: `${name} loads ${loaded} at runtime`, worker: "files" })
  if (usage.location !== undefined) needs.push({ reason: `${name} uses ${usage.location}`, worker: "files" })
  if (usage.processApi !== undefined) needs.push({ reason: `${name} uses ${usage.processApi}`, worker: "bundle" })
  if (/\.c?js$/.test(module) && Usage.isSloppy(program)) {
    needs.push({ reason: `${name} relies on sloppy mode`, worker: "none" })
  }
  return needs
}

/** Lists the optional peer dependencies, such as database drivers, that a package's module may load at runtime. Returns
 * only installed peers, and only if the module calls `require` with a computed specifier. */
const runtimePeers = (module: string, code: string): ReadonlyArray<string> => {
  const root = Packages.rootOf(module)
  if (root === undefined || !/require\(\s*[\w$.]+\s*\)/.test(code)) return []
  return Packages.optionalPeers(root).filter((name) => Packages.locate(name, root) !== undefined)
}

const packageNeeds = (module: string, code: string, root: string): ReadonlyArray<Need> => {
  const name = Packages.nameAt(root)
  const [peer] = runtimePeers(module, code)
  if (peer !== undefined) return [{ reason: `${name} may load ${peer} at runtime`, worker: "optional-files" }]
  const program = Usage.mayUseLocation.test(code) ? Syntax.parse(code, "module.js") : undefined
  const location = program === undefined ? undefined : Usage.of(program).location
  return location === undefined ? [] : [{ reason: `the package ${name} uses ${location}`, worker: "optional-files" }]
}

const relativeRead = /\b(?:readFile(?:Sync)?|createReadStream)\(\s*["']([\w.][^"']*)["']/g

const ownCode = ({ modules }: WorkerBundle): string =>
  [...modules].flatMap(([module, code]) => Packages.isInstalled(module) ? [] : [code]).join("\n")

/** Whether the user's code reads a relative path that is in none of `directories`. In a worker, it would find the file
 * in the node's working directory. */
export const readsMissingFile = (bundle: WorkerBundle, directories: ReadonlyArray<string>): boolean =>
  ownCode(bundle).matchAll(relativeRead).some(([, path = ""]) =>
    !directories.some((directory) => Fs.existsSync(Path.join(directory, path)))
  )

/** Whether the user's code starts a server, other than one for local development that only `PORT` enables. */
export const startsServer = (bundle: WorkerBundle): boolean =>
  /\b(?:listen|serve|start)\w*\(/.test(ownCode(bundle)) && !/\bif \(process\.env\.PORT\)/.test(ownCode(bundle))

const handlerNames = /^(?:default|handler|GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS)$/

/** Whether the entry module appears to export a handler. This is only a guess, which the deploy's startup check later
 * verifies. */
export const exportsHandler = (entry: string, { exports, modules }: WorkerBundle): boolean => {
  const code = modules.get(entry) ?? ""
  // A CommonJS module always has a default export, even if it assigns nothing.
  if (code.includes("__commonJS")) return /\bmodule\.exports\b|\bexports(?:\.|\[|, ")/.test(code)
  return exports.some((name) => handlerNames.test(name)) || (exports.length > 0 && /\(\s*_?event\b/.test(code))
}

/** Lists the function's needs, most informative first. Throws if it has neither a handler nor a server. */
export const of = (
  entry: string,
  bundle: WorkerBundle,
  { external = [], files = [] }: { readonly external?: ReadonlyArray<string>; readonly files?: ReadonlyArray<string> }
): ReadonlyArray<Need> => {
  const modules = [...bundle.modules].reverse()
  const needs: Array<Need> = [
    ...modules.flatMap(([module]) => Packages.isInstalled(module) ? [] : ownNeeds(module, entry, bundle)),
    ...bundle.unbundled.map(({ isOptional, name, platforms }): Need => {
      const shown = Path.isAbsolute(name) ? displayPath(name) : name
      const kind = platforms.length > 0 ? "native code" : "external"
      return { reason: `${shown} is ${kind}`, worker: isOptional ? "optional-files" : "files" }
    }),
    ...modules.flatMap(([module, code]) => {
      const root = Packages.rootOf(module)
      return root === undefined ? [] : packageNeeds(module, code, root)
    }),
    ...external.filter((name) => Packages.locate(Packages.nameOf(name), Path.dirname(entry)) !== undefined)
      .map((name): Need => ({ reason: `${name} is external`, worker: "files" })),
    ...files.slice(0, 1).map((): Need => ({ reason: "function.json lists files", worker: "files" }))
  ]
  if (exportsHandler(entry, bundle)) return needs
  if (modules.some(([, code]) => /\blisten\b/.test(code))) {
    return [{ reason: `${displayPath(entry)} starts its own server`, worker: "bundle" }, ...needs]
  }
  // Static analysis can miss a server in a dynamically imported module, or a handler exported from CommonJS.
  if (needs.length > 0 || bundle.exports.some((name) => name === "default" || name === "scheduled")) return needs
  throw fileError(entry, "has no default export: export a function, an app, or an object with a fetch method")
}
