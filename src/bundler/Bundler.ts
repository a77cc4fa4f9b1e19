/** From a function's source to the one file that is deployed.
 *
 * Job: a `.ts` or `.js` file, or a folder with one of them as its entry, becomes one ESM file for Node with everything
 * it imports inside, except Node's own modules, and a source map. Nothing is installed and no script of a package runs.
 * The same sources give the same bytes, wherever they lie.
 * Boundary: the code is not run; what its default export does is found out at its start. Which file is the entry is
 * decided in `Entry`, what files that are not code become in `Contents`. */
import * as Effect from "effect/Effect"
import * as Fs from "node:fs/promises"
import { isBuiltin } from "node:module"
import * as Path from "node:path"
import type * as Rolldown from "rolldown"
import { maxBundleBytes } from "../functions/Manifest.ts"
import { AssetCollector } from "./AssetCollector.ts"
import * as AssetLoader from "./AssetLoader.ts"
import * as AssetPack from "./AssetPack.ts"
import {
  BundleError,
  type Diagnostic,
  failed,
  fromDiagnostic,
  maxProblems,
  type Problem,
  toBundleError
} from "./Diagnostic.ts"
import * as Entry from "./Entry.ts"
import * as ExternalPackages from "./ExternalPackages.ts"
import * as ModulePaths from "./ModulePaths.ts"
import * as RuntimeReferences from "./RuntimeReferences.ts"
import * as SourceMap from "./SourceMap.ts"
import * as Syntax from "./Syntax.ts"

export { BundleError, Problem } from "./Diagnostic.ts"
export const nameOf = Entry.nameOf

export interface Options {
  /** Packages that are not bundled: `pg-native`, `@scope/name`. Where they are installed, they travel as folders. */
  readonly external?: ReadonlyArray<string>
  /** Files, folders and patterns that travel with the function though nothing names them. */
  readonly files?: ReadonlyArray<string>
}

export interface Bundled {
  /** the file the bundle starts from */
  readonly entry: string
  readonly code: Uint8Array
  /** every file that was read for it, packages included: a change of one may change the code */
  readonly inputs: ReadonlyArray<string>
  /** packages that are not there and may not be needed */
  readonly warnings: ReadonlyArray<Problem>
  /** the code with the files that belong to it, when there are any */
  readonly parcel?: AssetPack.AssetPack
  /** the function does not work without them; otherwise only a package may ask for them */
  readonly isNeeded?: boolean
}

/** The file of the code, among files that travel with it. */
const codeName = "shoal-function.mjs"

const isBare = (specifier: string): boolean => !/^(?:\.{0,2}\/|\.\.?$|[A-Za-z]:)/.test(specifier)

/** What an import that found nothing asked for. */
const wantedBy = ({ message }: Diagnostic): string => /resolve '([^']+)'/.exec(message)?.[1] ?? ""

/** A package that is only required where something asks for it may never be needed. So may the module of a package that
 * requires it: whether one of those is loaded shows at the start. */
const isOptional = async (log: Diagnostic): Promise<boolean> => {
  const { id, loc } = log
  const isInPackage = id?.includes("/node_modules/") === true
  if (loc === undefined || id === undefined || !(isBare(wantedBy(log)) || isInPackage)) return false
  const source = await Fs.readFile(id, "utf8").catch(() => undefined)
  if (source === undefined) return false
  const line = source.split("\n")[loc.line - 1] ?? ""
  return (isInPackage && /\brequire\s*\(\s*$/.test(line.slice(0, loc.column))) || Syntax.isDeferred(source, id, loc)
}

interface Wanted {
  readonly entry: string
  readonly entryFolder: string
  /** where the result is to be, relative to the function's code */
  readonly place: string
  readonly carrying: AssetCollector
  /** files that were read */
  readonly inputs: Set<string>
}

/** Makes one file of a module with all that it imports. */
const generate = async ({ carrying, entry, entryFolder, inputs, place }: Wanted) => {
  const { rolldown } = await import("rolldown")
  const unresolved: Array<Diagnostic> = []
  const at = place.includes("/") ? Path.posix.dirname(place) : ""
  const { mayRead, needs, project, reads } = carrying
  const build = await rolldown({
    input: entry,
    cwd: Path.dirname(entry),
    platform: "node",
    external: isBuiltin,
    plugins: [
      carrying.plugin(at),
      AssetLoader.plugin,
      ...(at === "" ? [RuntimeReferences.plugin({ entryFolder, project, reads: mayRead, needs })] : []),
      ModulePaths.plugin({ at, entryFolder, reads })
    ],
    onLog: (_, log) => {
      if (log.code === "UNRESOLVED_IMPORT") unresolved.push(log)
    }
  })
  try {
    const { output } = await build.generate({
      dir: Path.dirname(entry),
      format: "esm",
      codeSplitting: false,
      sourcemap: "hidden",
      sourcemapExcludeSources: true
    })
    for (const file of await build.watchFiles) if (!file.startsWith("\0")) inputs.add(file.replace(/\?.*$/s, ""))
    const [chunk, ...others] = output
    const beside = others.map(({ fileName }) => fileName).filter((name) => name !== chunk.sourcemapFileName)
    carrying.contains(chunk.moduleIds)
    if (beside.length > 0) throw failed(entry, `needs files beside the code: ${beside.join(", ")}`)
    return { chunk, unresolved }
  } finally {
    await build.close()
  }
}

const toBytes = (chunk: Rolldown.OutputChunk): Uint8Array => new TextEncoder().encode(SourceMap.attach(chunk))

/** The code, where nothing that is needed at once is missing. */
const codeOf = async (wanted: Wanted, warnings: Array<Problem>): Promise<Uint8Array> => {
  const { chunk, unresolved } = await generate(wanted)
  const problems: Array<Problem> = []
  for (const log of unresolved) {
    const found = await isOptional(log) ? warnings : problems
    found.push(fromDiagnostic(wanted.entry, log))
  }
  if (problems.length > 0) throw new BundleError({ problems: problems.slice(0, maxProblems) })
  // An app may listen by itself and export nothing. Whether what is exported answers calls is found out at its start.
  const mayAnswer = chunk.exports.some((name) => name === "default" || name === "handler") ||
    /\blisten\b/.test(chunk.code)
  if (!mayAnswer) throw failed(wanted.entry, "has no default export: a function, { fetch } or an app")
  return toBytes(chunk)
}

const make = async (path: string, { external = [], files: named = [] }: Options): Promise<Bundled> => {
  const entry = await Fs.realpath(await Entry.entryOf(path))
  const entryFolder = Path.dirname(entry)
  const carrying = new AssetCollector({ entryFolder, external })
  const warnings: Array<Problem> = []
  for (const pattern of named) carrying.include(pattern)
  for (const name of external) carrying.needs(ExternalPackages.nameOf(name), entry)
  const inputs = new Set<string>()
  const wanted = { entry, entryFolder, carrying, inputs, place: codeName }
  const code = await codeOf(wanted, warnings)
  const files = await carrying.finish(
    async (file, place) => toBytes((await generate({ ...wanted, entry: file, place })).chunk),
    (file) => inputs.add(file)
  )
  const made = { entry, code, warnings, inputs: [...inputs] }
  if (files.length === 0 && code.length <= maxBundleBytes) return made
  const { isNeeded, platforms } = carrying
  if (platforms?.length === 0) throw failed(path, "uses packages with native code that no machine has in common")
  const parcel = AssetPack.pack({
    entryFolder,
    entry: { path: codeName, bytes: code, executable: false },
    files,
    platforms
  })
  return { ...made, parcel, isNeeded: isNeeded || code.length > maxBundleBytes }
}

/** Bundles the file or folder at `path`. */
export const bundle = Effect.fn("Bundler.bundle")((
  path: string,
  options: Options = {}
): Effect.Effect<Bundled, BundleError> =>
  Effect.tryPromise({ try: () => make(path, options), catch: (cause) => toBundleError(path, cause) })
)
