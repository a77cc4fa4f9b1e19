/** Bundles a function and its imports into one ES module with an inline source map.
 *
 * Nothing is installed and no user code runs. The output does not depend on where the sources are located. */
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
  fileError,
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
  /** Packages to ship as directories instead of bundling them, such as `pg-native`. */
  readonly external?: ReadonlyArray<string>
  /** Extra files, directories and globs to include as assets. */
  readonly files?: ReadonlyArray<string>
}

export interface Bundled {
  readonly entry: string
  readonly code: Uint8Array
  /** Every file that affects the output, including those in packages. */
  readonly inputs: ReadonlyArray<string>
  /** Unresolved imports that may be optional. */
  readonly warnings: ReadonlyArray<Problem>
  /** The code packed with its assets, if it has any. */
  readonly parcel?: AssetPack.AssetPack
  /** True if the function requires `parcel`. False if it may work with `code` alone. */
  readonly isNeeded?: boolean
}

const codeName = "shoal-function.mjs"

const isBare = (specifier: string): boolean => !/^(?:\.{0,2}\/|\.\.?$|[A-Za-z]:)/.test(specifier)

const unresolvedSpecifier = ({ message }: Diagnostic): string => /resolve '([^']+)'/.exec(message)?.[1] ?? ""

/** Checks whether an unresolved import may be optional: it is inside a function or a `try` block, or it is a
 * `require` call in a package. If the function needs the import in order to start, the deploy's startup check
 * fails. */
const isOptional = async (log: Diagnostic): Promise<boolean> => {
  const { id, loc } = log
  const isInPackage = id?.includes("/node_modules/") === true
  if (loc === undefined || id === undefined || !(isBare(unresolvedSpecifier(log)) || isInPackage)) return false
  const source = await Fs.readFile(id, "utf8").catch(() => undefined)
  if (source === undefined) return false
  const line = source.split("\n")[loc.line - 1] ?? ""
  return (isInPackage && /\brequire\s*\(\s*$/.test(line.slice(0, loc.column))) || Syntax.isDeferred(source, id, loc)
}

interface BuildTarget {
  readonly entry: string
  readonly entryFolder: string
  /** The output path, relative to the main bundle. */
  readonly place: string
  readonly assets: AssetCollector
  readonly inputs: Set<string>
}

const generate = async ({ assets, entry, entryFolder, inputs, place }: BuildTarget) => {
  const { rolldown } = await import("rolldown")
  const unresolved: Array<Diagnostic> = []
  const at = place.includes("/") ? Path.posix.dirname(place) : ""
  const { mayRead, needs, project, reads } = assets
  const build = await rolldown({
    input: entry,
    cwd: Path.dirname(entry),
    platform: "node",
    external: isBuiltin,
    plugins: [
      assets.plugin(at),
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
    const extraFiles = others.map(({ fileName }) => fileName).filter((name) => name !== chunk.sourcemapFileName)
    assets.addModules(chunk.moduleIds)
    if (extraFiles.length > 0) {
      throw fileError(
        entry,
        `cannot be bundled into a single file because it produces extra output files: ${extraFiles.join(", ")}`
      )
    }
    return { chunk, unresolved }
  } finally {
    await build.close()
  }
}

const toBytes = (chunk: Rolldown.OutputChunk): Uint8Array => new TextEncoder().encode(SourceMap.attach(chunk))

/** Bundles the entry module. Throws if a required import or the handler is missing. */
const bundleEntry = async (target: BuildTarget, warnings: Array<Problem>): Promise<Uint8Array> => {
  const { chunk, unresolved } = await generate(target)
  const problems: Array<Problem> = []
  for (const log of unresolved) {
    const found = await isOptional(log) ? warnings : problems
    found.push(fromDiagnostic(target.entry, log))
  }
  if (problems.length > 0) throw new BundleError({ problems: problems.slice(0, maxProblems) })
  // An app may call `listen` and export nothing. The handler is validated later, when the function starts.
  const mayHaveHandler = chunk.exports.some((name) => name === "default" || name === "handler") ||
    /\blisten\b/.test(chunk.code)
  if (!mayHaveHandler) {
    throw fileError(target.entry, "has no default export: export a function, an app, or an object with a fetch method")
  }
  return toBytes(chunk)
}

const make = async (path: string, { external = [], files: named = [] }: Options): Promise<Bundled> => {
  const entry = await Fs.realpath(await Entry.entryOf(path))
  const entryFolder = Path.dirname(entry)
  const assets = new AssetCollector({ entryFolder, external })
  const warnings: Array<Problem> = []
  for (const pattern of named) assets.include(pattern)
  for (const name of external) assets.needs(ExternalPackages.nameOf(name), entry)
  const inputs = new Set<string>()
  const target = { entry, entryFolder, assets, inputs, place: codeName }
  const code = await bundleEntry(target, warnings)
  const files = await assets.finish(
    async (file, place) => toBytes((await generate({ ...target, entry: file, place })).chunk),
    (file) => inputs.add(file)
  )
  const made = { entry, code, warnings, inputs: [...inputs] }
  if (files.length === 0 && code.length <= maxBundleBytes) return made
  const { isNeeded, platforms } = assets
  if (platforms?.length === 0) {
    throw fileError(
      path,
      "uses native packages that have no platform in common: reinstall them for the same OS and CPU"
    )
  }
  const parcel = AssetPack.pack({
    entryFolder,
    entry: { path: codeName, bytes: code, executable: false },
    files,
    platforms
  })
  return { ...made, parcel, isNeeded: isNeeded || code.length > maxBundleBytes }
}

/** Bundles the file or directory at `path`. */
export const bundle = Effect.fn("Bundler.bundle")((
  path: string,
  options: Options = {}
): Effect.Effect<Bundled, BundleError> =>
  Effect.tryPromise({ try: () => make(path, options), catch: (cause) => toBundleError(path, cause) })
)
