/** Bundles a function and its imports into one ES module with an inline source map.
 *
 * The output does not depend on where the sources are located. */
import * as Fs from "node:fs"
import { isBuiltin } from "node:module"
import * as Path from "node:path"
import type { OutputChunk, Plugin } from "rolldown"
import { minifySync } from "rolldown/utils"
import * as NativeTarget from "../os/NativeTarget.ts"
import * as AssetLoader from "./AssetLoader.ts"
import type { Generated } from "./Bundled.ts"
import * as Decorators from "./Decorators.ts"
import {
  BundleError,
  type Diagnostic,
  fileError,
  fromDiagnostic,
  isUnresolved,
  maxProblems,
  type Problem,
  toBundleError
} from "./Diagnostic.ts"
import * as FileTree from "./FileTree.ts"
import * as Packages from "./Packages.ts"
import { Resolver } from "./Resolver.ts"
import * as SourceMap from "./SourceMap.ts"
import * as Syntax from "./Syntax.ts"
import * as Usage from "./Usage.ts"

/** An installed package or a native add-on that was left out of the bundle. */
export interface Unbundled {
  /** The package's name, or the add-on's path. */
  readonly name: string
  /** The directory of the importing module. */
  readonly from: string
  /** The platforms that its native code supports. Empty for pure JavaScript. */
  readonly platforms: ReadonlyArray<string>
  /** Whether it is only imported inside `try` blocks. */
  readonly isOptional: boolean
}

export interface WorkerBundle {
  readonly code: Uint8Array
  readonly exports: ReadonlyArray<string>
  /** The bundled code of each module that survived tree shaking, by path. */
  readonly modules: ReadonlyMap<string, string>
  readonly unbundled: ReadonlyArray<Unbundled>
  /** Every file that affects the output, including those in packages. */
  readonly inputs: ReadonlyArray<string>
  /** Unresolved imports that may be optional. */
  readonly warnings: ReadonlyArray<Problem>
}

export interface Options {
  readonly external?: ReadonlyArray<string>
  /** Whether each module keeps its original `__dirname` and `import.meta.url`, so that it can find the files deployed
   * alongside it. */
  readonly keepsLocations?: boolean
  readonly generated?: Generated
}

const generatedModules = ({ aliases, code }: Generated): Plugin => ({
  name: "shoal-generated",
  resolveId: {
    filter: { id: /\.shoal-|[%:]|^shoal\// },
    handler: (specifier, importer) => {
      if (importer === undefined) return specifier
      return code.has(importer)
        ? Path.resolve(Path.dirname(importer), decodeURIComponent(specifier))
        : aliases.get(specifier)
    }
  },
  load: { filter: { id: /\.shoal-/ }, handler: (id) => code.get(id) }
})

const withoutQuery = (id: string): string => id.replace(/^\0|\?.*$/gs, "")

const isBare = (specifier: string): boolean => !/^(?:\.{0,2}\/|\.\.?$|[A-Za-z]:)/.test(specifier)

/** Checks whether an unresolved import may be optional: it is inside a function or a `try` block, or it is a `require`
 * call in a package. If the function turns out to need the import at startup, the deploy's startup check catches
 * that. */
const isOptional = ({ id, loc, message }: Diagnostic): boolean => {
  if (loc === undefined || id === undefined || !FileTree.isFile(id)) return false
  const isInPackage = Packages.isInstalled(id)
  if (!isInPackage && !isBare(/resolve '([^']+)'/.exec(message)?.[1] ?? "")) return false
  const source = Fs.readFileSync(id, "utf8")
  const line = source.split("\n")[loc.line - 1] ?? ""
  return (isInPackage && /\brequire\s*\(\s*$/.test(line.slice(0, loc.column))) || Syntax.isDeferred(source, id, loc)
}

/** Keeps external packages and native code out of the bundle, and adds them to `unbundled`. */
const externals = (entry: string, external: ReadonlyArray<string>, unbundled: Array<Unbundled>): Plugin => {
  const known = new Map<string, ReadonlyArray<string>>()
  const platformsOf = (folder: string): ReadonlyArray<string> => {
    const platforms = known.get(folder) ?? Packages.platformsOf(Fs.realpathSync(folder))
    known.set(folder, platforms)
    return platforms
  }
  return {
    name: "shoal-externals",
    resolveId: {
      order: "pre",
      filter: { id: /^[^./\\\0]/ },
      handler: (specifier, importer) => {
        if (importer === undefined || isBuiltin(specifier) || /^\w+:/.test(specifier)) return null
        const name = Packages.nameOf(specifier)
        const file = withoutQuery(importer)
        const from = Path.dirname(file)
        const folder = Packages.locate(name, from)
        const platforms = folder === undefined ? [] : platformsOf(folder)
        if (platforms.length === 0 && !external.includes(name) && !external.includes(specifier)) return null
        if (folder !== undefined) {
          const isOptional = FileTree.isFile(file) && Syntax.isGuarded(Fs.readFileSync(file, "utf8"), file, specifier)
          unbundled.push({ name, from, platforms, isOptional })
        }
        return { id: specifier, external: true }
      }
    },
    load: {
      filter: { id: /\.node$/ },
      handler: (name) => {
        const platforms = NativeTarget.of(FileTree.read(name))
        unbundled.push({ name, from: Path.dirname(name), platforms, isOptional: false })
        const path = JSON.stringify(`./${FileTree.relativeTo(Path.dirname(entry), name)}`)
        return { code: `module.exports = globalThis.require(${path})`, moduleType: "js" }
      }
    }
  }
}

/** Decides the imports that an alias could change, because Rolldown would always prefer the alias. */
const aliases = (resolver: Resolver): Plugin => ({
  name: "shoal-aliases",
  resolveId: {
    filter: { id: /^[^./\\\0]/ },
    handler(specifier, importer, { kind }) {
      const from = withoutQuery(importer ?? "")
      const settings = importer === undefined ? undefined : resolver.findAliasing(from, specifier)
      if (settings === undefined) return null

      this.addWatchFile(settings)
      const target = resolver.resolve(from, specifier)
      if (target !== undefined) return this.resolve(target, importer, { kind, skipSelf: true })
      return Syntax.isGuarded(FileTree.read(from).toString(), from, specifier)
        ? { id: specifier, external: true }
        : null
    }
  }
})

/** Rolldown ignores a base config that it cannot load, even though it may change how the code is compiled. */
const checkBases = (files: Iterable<string>, resolver: Resolver): void => {
  for (const file of files) {
    const problem = resolver.hasTsconfig(file) ? resolver.findProblem(file) : undefined
    if (problem !== undefined) throw problem
  }
}

/** Puts a settings file that cannot be loaded before the imports that it makes fail. */
const blameSettings = (error: BundleError, resolver: Resolver): BundleError => {
  const importers = error.problems.filter(isUnresolved).map(({ file }) => Path.resolve(file))
  const blamed = importers.values().map((file) => resolver.findProblem(file)).find((each) => each !== undefined)
  return new BundleError({ problems: [...blamed?.problems ?? [], ...error.problems] })
}

/** Rewrites each module's references to its own location as paths relative to the bundle. */
const locations = (entry: string): Plugin => ({
  name: "shoal-locations",
  transform: {
    filter: { id: { exclude: /^\0/ }, code: Usage.mayUseLocation },
    handler: (source, id) => {
      const program = Syntax.parse(source, id)
      if (program === undefined) return null
      const builtin = (name: string): string => `process.getBuiltinModule("node:${name}")`
      const relative = JSON.stringify(FileTree.relativeTo(Path.dirname(entry), withoutQuery(id)))
      // The worker runtime defines the bundle's own directory as a global.
      const filename = `${builtin("path")}.join(globalThis.__dirname, ${relative})`
      const dirname = `${builtin("path")}.dirname(${filename})`
      const values = new Map([
        ["import.meta.url", `${builtin("url")}.pathToFileURL(${filename}).href`],
        ["import.meta.filename", filename],
        ["import.meta.dirname", dirname],
        ["require.resolve", `${builtin("module")}.createRequire(${filename}).resolve`]
      ])
      const declared = Syntax.freeVariables(program, ["__dirname", "__filename"])
        .map((name) => `var ${name} = ${name === "__dirname" ? dirname : filename};`)
      const edits = [Syntax.prepend(source, declared.join(""))]
      Syntax.walk(program, (node) => {
        const text = values.get(Syntax.qualifiedName(node) ?? "")
        if (text !== undefined) edits.push({ start: node.start, end: node.end, text })
      })
      return { code: Syntax.edit(source, edits), map: null }
    }
  }
})

const decorators: Plugin = {
  name: "shoal-decorators",
  transform: {
    filter: { id: { include: /\.[mc]?[jt]sx?$/, exclude: /^\0|[\\/]node_modules[\\/]/ }, code: Decorators.pattern },
    handler: (source, id) => {
      const output = Decorators.compile(id, source)
      return output === undefined ? null : { code: output.code, map: output.map }
    }
  }
}

const keepNames = { class: true, function: true }

/** Shoal's library ships readable, which would add a third to the upload of a function that uses `shoal/kv`. Its stack
 * frames keep their names, and map to the readable files. The minifier drops the annotations that unused Effect code needs
 * to be removed, so this skips the files that import Effect. */
const compactLibrary: Plugin = {
  name: "shoal-compact-library",
  transform: {
    filter: {
      id: /[\\/]node_modules[\\/]shoal[\\/].*\.js$/,
      code: { include: "sourceMappingURL=", exclude: ` from "effect/` }
    },
    handler: (source, id) => {
      const options = { compress: { keepNames }, mangle: { keepNames }, codegen: { removeWhitespace: false } }
      const { code, map } = minifySync(id, source, { ...options, module: true, sourcemap: true })
      return { code, map: map ?? null }
    }
  }
}

const modulesOf = ({ modules }: OutputChunk): WorkerBundle["modules"] =>
  new Map(
    Object.entries(modules).filter(([id]) => Path.isAbsolute(id)).map((
      [id, { code }]
    ) => [withoutQuery(id), code ?? ""])
  )

/** Matches an import as Rolldown prints it. A chunk's own lists of imports leave out `require` calls. */
const importPattern = /(?:from|import|require)[ (]\s*"([^"\n]+)"/g

/** Whether only Shoal's unused code imports a package. Other packages' imports count even if they were dropped, because
 * deployed functions may rely on the runtime that those have selected. */
const isDropped = ({ from, name }: Unbundled, { code }: OutputChunk): boolean =>
  Packages.isInShoal(from) && !Path.isAbsolute(name) &&
  !code.matchAll(importPattern).some(([, specifier = ""]) => Packages.nameOf(specifier) === name)

const bundle = async (entry: string, options: Options, lazyBarrel: boolean): Promise<WorkerBundle> => {
  const { external = [], generated, keepsLocations } = options
  const { rolldown } = await import("rolldown")
  const unresolved: Array<Diagnostic> = []
  let hasBrokenSettings = false
  const unbundled: Array<Unbundled> = []
  const resolver = new Resolver("import")
  const isOnDisk = (file: string): boolean => !file.startsWith("\0") && generated?.code.has(file) !== true
  const build = await rolldown({
    input: entry,
    cwd: Path.dirname(entry),
    platform: "node",
    external: isBuiltin,
    experimental: { lazyBarrel },
    plugins: [
      generated !== undefined && generatedModules(generated),
      externals(entry, external, unbundled),
      decorators,
      compactLibrary,
      AssetLoader.plugin,
      aliases(resolver),
      keepsLocations === true && locations(entry)
    ],
    onLog: (_, log) => {
      if (log.code === "UNRESOLVED_IMPORT") unresolved.push(log)
      if (log.code === "TSCONFIG_ERROR") hasBrokenSettings = true
    }
  })
  try {
    const { output: [chunk, ...others] } = await build.generate({
      dir: Path.dirname(entry),
      format: "esm",
      codeSplitting: false,
      keepNames: true,
      // The default removes dead code a second time, which takes up to a third of a build, and saves up to 6% of the bytes.
      minify: false,
      // V8 keeps a bundle's source, at two bytes per character if even one is outside Latin-1, as in Effect's comments.
      comments: { jsdoc: false },
      sourcemap: "hidden",
      sourcemapExcludeSources: true
    })
    const extra = others.map(({ fileName }) => fileName).filter((name) => name !== chunk.sourcemapFileName)
    if (extra.length > 0) {
      throw fileError(entry, `cannot be bundled into a single file because it also produces ${extra.join(", ")}`)
    }
    if (hasBrokenSettings) checkBases(modulesOf(chunk).keys(), resolver)
    const problems = unresolved.filter((log) => !isOptional(log)).map((log) => fromDiagnostic(entry, log))
    if (problems.length > 0) throw new BundleError({ problems: problems.slice(0, maxProblems) })
    return {
      code: new TextEncoder().encode(SourceMap.attach(chunk)),
      exports: chunk.exports,
      modules: new Map([...modulesOf(chunk)].filter(([file]) => isOnDisk(file))),
      unbundled: unbundled.filter((each) => !isDropped(each, chunk)).sort((a, b) => a.name < b.name ? -1 : 1),
      inputs: [...new Set((await build.watchFiles).filter(isOnDisk).map(withoutQuery))],
      warnings: unresolved.map((log) => fromDiagnostic(entry, log))
    }
  } catch (cause) {
    const error = toBundleError(entry, cause)
    throw error.problems.some(isUnresolved) ? blameSettings(error, resolver) : cause
  } finally {
    await build.close()
  }
}

/** Throws if the code does not compile or a required import is missing. */
export const make = (entry: string, options: Options): Promise<WorkerBundle> =>
  // Without lazy barrels, `import { Effect } from "effect"` would compile every module of the package. Rolldown refuses
  // to skip any in a barrel that also re-exports everything from a CommonJS or built-in module.
  bundle(entry, options, true).catch((cause) => {
    const { errors = [] }: { errors?: ReadonlyArray<Diagnostic> } = Object(cause)
    if (!errors.some(({ code }) => code === "LAZY_BARREL_UNLOADED_BINDING")) throw cause
    return bundle(entry, options, false)
  })

/** Returns the platforms on which all of the required native code can run, or undefined if no native code is
 * required. */
export const platformsOf = ({ unbundled }: WorkerBundle): ReadonlyArray<string> | undefined => {
  const required = unbundled.filter(({ isOptional, platforms }) => !isOptional && platforms.length > 0)
  // Assume that a function with several standalone add-ons picks one at runtime, so a platform needs only one matching
  // add-on.
  const addons = required.filter(({ name }) => Path.isAbsolute(name)).flatMap(({ platforms }) => platforms)
  const [first, ...rest] = [
    ...required.filter(({ name }) => !Path.isAbsolute(name)).map(({ platforms }) => platforms),
    ...(addons.length === 0 ? [] : [[...new Set(addons)]])
  ]
  return first?.filter((platform) => rest.every((set) => set.includes(platform))).sort()
}
