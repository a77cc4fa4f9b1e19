/** Resolves imports as a bundler does, with the aliases that an editor would apply.
 *
 * Rolldown applies a `tsconfig.json` only to the files that it includes, and ignores `jsconfig.json`. The aliases of the
 * nearest such file are a fallback, so they never change an import that resolves without them. */
import * as Path from "node:path"
import { type ResolveOptions, ResolverFactory } from "rolldown/experimental"
import { type BundleError, displayPath, fileError } from "./Diagnostic.ts"
import * as FileTree from "./FileTree.ts"
import * as Packages from "./Packages.ts"
import * as Syntax from "./Syntax.ts"

const settingsNames = ["tsconfig.json", "jsconfig.json"]

const optionsOf = (condition: string): ResolveOptions => ({
  conditionNames: ["node", condition, "default"],
  mainFields: ["main", "module"],
  extensions: [".tsx", ".ts", ".jsx", ".js", ".json"],
  extensionAlias: {
    ".js": [".js", ".ts", ".tsx"],
    ".jsx": [".jsx", ".tsx"],
    ".mjs": [".mjs", ".mts"],
    ".cjs": [".cjs", ".cts"]
  }
})

/** The resolver describes invalid JSON in Rust's debug format. The file may be one that the settings extend. */
const invalidJson = /JSONError \{ path: "(.*?)", message: "(.*)", line: \d+/

const explain = (file: string, error: string): string => {
  const [, path, cause] = invalidJson.exec(error)?.map((text) => text.replace(/\\(["\\])/g, "$1")) ?? []
  if (path === undefined) return `${error}. Correct it, or install the package that it extends`
  return path === file ? `${cause}` : `${cause} of ${displayPath(path)}`
}

/** Whether a module tries to load a package that may be missing. A `target` of that name is often its configuration. */
const isOptionalPackage = (importer: string, specifier: string, target: string): boolean =>
  Path.parse(target).name === specifier && FileTree.isFile(importer) &&
  Syntax.isGuarded(FileTree.read(importer).toString(), importer, specifier)

interface Settings {
  readonly file: string
  readonly resolver: ResolverFactory
}

export class Resolver {
  readonly #options: ResolveOptions
  readonly #usual: ResolverFactory
  /** The settings files in each directory, or else in its nearest ancestor that has any. */
  readonly #settings = new Map<string, ReadonlyArray<Settings>>()

  constructor(condition: "import" | "require") {
    this.#options = optionsOf(condition)
    this.#usual = new ResolverFactory({ ...this.#options, tsconfig: "auto" })
  }

  resolve(importer: string, specifier: string): string | undefined {
    return this.#usual.resolveFileSync(importer, specifier).path ?? this.findAlias(importer, specifier)?.target
  }

  /** Applies only the fallback, and returns the settings file that it used. */
  findAlias(importer: string, specifier: string): { readonly target: string; readonly file: string } | undefined {
    for (const { file, resolver } of this.#settingsOf(importer)) {
      const { path } = resolver.resolveFileSync(importer, specifier)
      if (path === undefined || /\.d\.[cm]?ts$/.test(path)) continue
      return isOptionalPackage(importer, specifier, path) ? undefined : { target: path, file }
    }
    return undefined
  }

  /** Names a settings file that cannot be loaded. It makes a module's imports fail, although their targets exist. */
  findProblem(importer: string, name: "tsconfig.json" | "jsconfig.json"): BundleError | undefined {
    const settings = this.#settingsOf(importer).find(({ file }) => Path.basename(file) === name)
    const { error } = settings?.resolver.resolveFileSync(settings.file, `./${name}`) ?? {}
    if (settings === undefined || error === undefined) return undefined
    return fileError(settings.file, `cannot be loaded: ${explain(settings.file, error)}`)
  }

  #settingsOf(importer: string): ReadonlyArray<Settings> {
    return Packages.isInstalled(importer) ? [] : this.#settingsIn(Path.dirname(importer))
  }

  #settingsIn(folder: string): ReadonlyArray<Settings> {
    const known = this.#settings.get(folder)
    if (known !== undefined) return known

    const own = settingsNames.map((name) => Path.join(folder, name)).filter(FileTree.isFile).map((file) => ({
      file,
      resolver: new ResolverFactory({ ...this.#options, tsconfig: { configFile: file, references: "auto" } })
    }))
    const parent = Path.dirname(folder)
    const settings = own.length > 0 || parent === folder ? own : this.#settingsIn(parent)
    this.#settings.set(folder, settings)
    return settings
  }
}
