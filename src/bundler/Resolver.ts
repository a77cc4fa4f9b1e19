/** Resolves imports as a bundler does, with the aliases that an editor would apply.
 *
 * A `tsconfig.json` applies to the files that it includes. For any other file, the aliases of the nearest `tsconfig.json`
 * or `jsconfig.json` are a fallback, so they never change an import that resolves without them. */
import * as Path from "node:path"
import { stripVTControlCharacters } from "node:util"
import { type ResolveOptions, ResolverFactory } from "rolldown/experimental"
import { transformSync } from "rolldown/utils"
import { type BundleError, fileError } from "./Diagnostic.ts"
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
  readonly #plain: ResolverFactory
  readonly #strict: ResolverFactory
  /** The settings files in each directory, or else in its nearest ancestor that has any. */
  readonly #settings = new Map<string, ReadonlyArray<Settings>>()

  constructor(condition: "import" | "require") {
    this.#options = optionsOf(condition)
    this.#plain = new ResolverFactory(this.#options)
    this.#strict = this.#plain.cloneWithOptions({ ...this.#options, tsconfig: "auto-strict" })
  }

  resolve(importer: string, specifier: string): string | undefined {
    const usual = this.hasTsconfig(importer) ? this.#strict : this.#plain
    return usual.resolveFileSync(importer, specifier).path ?? this.#findAlias(importer, specifier)
  }

  /** Whether the nearest settings are a `tsconfig.json`, rather than only a `jsconfig.json`. */
  hasTsconfig(importer: string): boolean {
    return this.#settingsOf(importer).some(({ file }) => Path.basename(file) === "tsconfig.json")
  }

  /** Returns the settings file whose aliases would change an import. */
  findAliasing(importer: string, specifier: string): string | undefined {
    return this.#settingsOf(importer).find(({ resolver }) => {
      const { path } = resolver.resolveFileSync(importer, specifier)
      return path !== undefined && path !== this.#plain.resolveFileSync(importer, specifier).path
    })?.file
  }

  #findAlias(importer: string, specifier: string): string | undefined {
    for (const { resolver } of this.#settingsOf(importer)) {
      const { path } = resolver.resolveFileSync(importer, specifier)
      if (path === undefined || /\.d\.[cm]?ts$/.test(path)) continue
      return isOptionalPackage(importer, specifier, path) ? undefined : path
    }
    return undefined
  }

  /** Names the nearest settings file if it, or one that it extends, cannot be loaded. Only the compiler tells. */
  findProblem(importer: string): BundleError | undefined {
    const [settings] = this.#settingsOf(importer)
    if (settings === undefined) return undefined

    const { errors, warnings } = transformSync(Path.join(settings.file, "../index.ts"), "", { tsconfig: true })
    const [first] = [...errors, ...warnings].map(({ message }) => stripVTControlCharacters(message))
    const cause = first && /^\[TSCONFIG_ERROR\] (.*)/.exec(first)?.[1]
    return cause
      ? fileError(settings.file, `cannot be used. ${cause}. Correct it, or install what it extends`)
      : undefined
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
