/** Collects a function's assets during bundling: the files that its modules read and the packages that cannot be
 * bundled. */
import * as Fs from "node:fs"
import { isBuiltin } from "node:module"
import * as Path from "node:path"
import type { Plugin } from "rolldown"
import * as AssetIndex from "../functions/AssetIndex.ts"
import * as NativeTarget from "../os/NativeTarget.ts"
import { displayPath, fileError } from "./Diagnostic.ts"
import { sources } from "./Entry.ts"
import * as ExternalPackages from "./ExternalPackages.ts"
import * as ModulePaths from "./ModulePaths.ts"
import * as Syntax from "./Syntax.ts"

export interface File {
  /** A POSIX path relative to the bundle. It may start with `../`. */
  readonly path: string
  readonly bytes: Uint8Array
  readonly executable: boolean
}

const isInPackage = (path: string): boolean => /[\\/]node_modules[\\/]/.test(path)
const isInside = (folder: string, path: string): boolean => path === folder || path.startsWith(folder + Path.sep)

/** Finds the enclosing package or repository. */
const projectOf = (folder: string): string => {
  for (let at = folder; Path.dirname(at) !== at; at = Path.dirname(at)) {
    if (["package.json", ".git"].some((name) => Fs.existsSync(Path.join(at, name)))) return at
  }
  return folder
}

/** The placeholder module that explicitly included files are attributed to. */
const explicitReader = ""

export class AssetCollector {
  /** Whether the function requires its assets. False if every asset is optional or was only inferred from a string. */
  isNeeded = false
  private readonly files = new Map<string, File>()
  /** The bundled modules, plus placeholders for explicit files and native add-ons. Files that other modules read are
   * ignored. */
  private readonly modules: Set<string>
  private readonly packages = new Map<string, string>()
  /** Maps each path to the modules that read it. */
  private readonly read = new Map<string, Set<string>>()
  private readonly wholeDirectories = new Set<string>()
  private readonly guessed = new Set<string>()
  /** Maps the name of each package that is loaded at runtime to the directory where its resolution starts. */
  private readonly runtimePackages = new Map<string, string>()
  /** Packages that are imported outside a `try` block. */
  private readonly needed = new Set<string>()
  /** The supported platforms of each required native package. */
  private readonly platformSets: Array<ReadonlyArray<string>> = []
  /** The platforms of standalone add-ons. The function may pick any one of them at runtime. */
  private readonly addonPlatforms = new Set<string>()
  /** Package modules that call `require` with a computed name. */
  private readonly dynamicRequirers = new Set<string>()
  private readonly entryFolder: string
  readonly project: string
  private readonly external: ReadonlyArray<string>
  private bytes = 0

  constructor(options: { readonly entryFolder: string; readonly external: ReadonlyArray<string> }) {
    this.entryFolder = options.entryFolder
    this.modules = new Set([explicitReader, options.entryFolder])
    this.project = projectOf(options.entryFolder)
    this.external = options.external
  }

  /** Records the modules that survived tree shaking. */
  addModules(modules: ReadonlyArray<string>): void {
    for (const module of modules) this.modules.add(module.replace(/\?.*$/s, ""))
  }

  /** Records that a module reads `path`. A module's own directory is only included if `isWholeDirectory` is set. */
  readonly reads = (path: string, by: string, isWholeDirectory = false): void => {
    if (isWholeDirectory) this.wholeDirectories.add(path)
    this.guessed.delete(path)
    this.recordRead(path, by)
  }

  private recordRead(path: string, by: string): void {
    const known = this.read.get(path)
    if (known === undefined) this.read.set(path, new Set([by]))
    else known.add(by)
  }

  /** Includes a file, directory or glob that the user listed. */
  include(pattern: string): void {
    const found = Fs.existsSync(pattern) ? [pattern] : Fs.globSync(pattern).map((path) => Path.resolve(path)).sort()
    if (found.length === 0) throw fileError(pattern, "is listed in the function's files, but there is no such file")
    for (const path of found) this.read.set(path, new Set([explicitReader]))
  }

  /** Records a path that a module might read. The path is included only if it is inside the project and its files
   * fit within the asset limits. */
  readonly mayRead = (path: string, by: string): void => {
    if (!isInside(this.project, path)) return
    if (!this.read.has(path)) this.guessed.add(path)
    this.recordRead(path, by)
  }

  /** Includes a package that is loaded by name at runtime, if it is installed. */
  readonly needs = (name: string, by: string): void => void this.runtimePackages.set(name, Path.dirname(by))

  /** Keeps external and native packages out of the bundle, and ships them as assets instead. */
  readonly plugin = (at: string): Plugin => ({
    name: "shoal-packages",
    resolveId: {
      order: "pre",
      filter: { id: /^[^./\\\0]/ },
      handler: (specifier, importer) => {
        if (
          importer === undefined || isBuiltin(specifier) || /^(?:shoal|data|file|https?):|^[A-Za-z]:\\/.test(specifier)
        ) return null
        const name = ExternalPackages.nameOf(specifier)
        const folder = this.find(name, Path.dirname(importer.replace(/^\0|\?.*$/gs, "")))
        const isNamed = this.external.some((one) => one === name || one === specifier)
        if (folder === undefined) return isNamed ? { id: specifier, external: true } : null
        if (!isNamed && !this.isNative(folder)) return null
        this.addPackage({ name, folder, importer, specifier })
        return { id: specifier, external: true }
      }
    },
    transform: {
      filter: { id: /^[^\0].*[\\/]node_modules[\\/]/s, code: /\brequire\(\s*[\w$.]+\s*\)/ },
      handler: (_, id) => void this.dynamicRequirers.add(id)
    },
    load: {
      filter: { id: /\.node$/ },
      handler: (file) => {
        this.reads(file, this.entryFolder)
        for (const platform of NativeTarget.of(Fs.readFileSync(file))) this.addonPlatforms.add(platform)
        const place = JSON.stringify(Path.posix.relative(at, ModulePaths.toDeployedPath(this.entryFolder, file)))
        return { code: `module.exports = require(require("shoal:place").file(${place}))`, moduleType: "js" }
      }
    }
  })

  private readonly found = new Map<string, string | undefined>()

  private find(name: string, from: string): string | undefined {
    const key = `${name}\0${from}`
    if (!this.found.has(key)) this.found.set(key, ExternalPackages.find(name, from))
    return this.found.get(key)
  }

  private readonly natives = new Map<string, ReadonlyArray<string>>()

  private isNative(folder: string): boolean {
    const known = this.natives.get(folder) ?? ExternalPackages.platformsOf(folder)
    this.natives.set(folder, known)
    return known.length > 0
  }

  private addPackage({ folder, importer, name, specifier }: {
    readonly name: string
    readonly folder: string
    readonly importer: string
    readonly specifier: string
  }): void {
    const known = this.packages.get(name)
    if (known !== undefined && known !== folder) {
      throw fileError(
        importer,
        `needs ${name} from ${displayPath(folder)}, but other modules use ${
          displayPath(known)
        }: install only one version of the package`
      )
    }
    this.packages.set(name, folder)
    if (this.needed.has(name)) return
    // A native package that is only imported in a `try` block is optional, so it does not restrict the platforms.
    const file = importer.replace(/\?.*$/s, "")
    if (!importer.startsWith("\0") && Syntax.isGuarded(readFile(file).toString(), file, specifier)) return
    this.needed.add(name)
    this.isNeeded = true
    if (this.isNative(folder)) this.platformSets.push(this.natives.get(folder) ?? [])
  }

  /** The platforms that all native code supports, or undefined if there is no native code. */
  get platforms(): ReadonlyArray<string> | undefined {
    const [first, ...rest] = [
      ...this.platformSets,
      ...(this.addonPlatforms.size === 0 ? [] : [[...this.addonPlatforms]])
    ]
    return first?.filter((platform) => rest.every((set) => set.includes(platform))).sort()
  }

  /** Adds an asset. `source` is either the path of a file or the asset's contents. */
  private add(path: string, source: string | Uint8Array): void {
    if (this.files.has(path)) return
    const stat = typeof source === "string" ? Fs.statSync(source) : undefined
    this.bytes += stat?.size ?? source.length
    if (this.bytes > AssetIndex.maxBytes || this.files.size >= AssetIndex.maxFiles) {
      throw fileError(
        typeof source === "string" ? source : this.entryFolder,
        `cannot be included: a function is limited to ${
          AssetIndex.maxBytes / 1024 / 1024
        } MiB and ${AssetIndex.maxFiles} files; ` +
          "remove unused files, or download them at runtime"
      )
    }
    this.files.set(path, {
      path,
      bytes: typeof source === "string" ? readFile(source) : source,
      executable: ((stat?.mode ?? 0) & 0o111) !== 0
    })
  }

  /** Lists files recursively. Throws if a symlink is broken, is circular or points outside the project. */
  private listFiles(path: string, around: ReadonlyArray<string> = []): ReadonlyArray<string> {
    const real = resolveSymlinks(path)
    if (real === undefined) return []
    if (!isInPackage(path) && real !== path && !isInside(this.project, real)) {
      throw fileError(
        path,
        `is a symlink that points outside ${
          displayPath(this.project)
        }, to ${real}: replace the link with a copy of its target`
      )
    }
    const stat = Fs.statSync(real)
    if (stat.isFile()) return [path]
    if (!stat.isDirectory()) return [] // a socket, pipe or device
    if (around.includes(real)) throw fileError(path, `is a symlink to a parent directory, ${real}: remove the link`)
    return Fs.readdirSync(path).filter((name) => name !== "node_modules" && name !== ".git").sort()
      .flatMap((name) => this.listFiles(Path.join(path, name), [...around, real]))
  }

  /** Lists the files under `path`. Returns an empty list if they exceed the asset limits or include an invalid
   * symlink. */
  private listIfWithinLimits(path: string): ReadonlyArray<string> {
    try {
      const files = this.listFiles(path)
      const bytes = files.reduce((sum, file) => sum + Fs.statSync(file).size, this.bytes)
      return bytes > AssetIndex.maxBytes || files.length + this.files.size > AssetIndex.maxFiles ? [] : files
    } catch {
      return []
    }
  }

  /** Adds packages that are loaded at runtime, such as a database driver installed as an optional peer dependency. */
  private addRuntimePackages(): void {
    for (const [name, from] of this.runtimePackages) {
      const folder = this.find(name, from)
      if (folder !== undefined && !name.startsWith(".") && !this.packages.has(name)) this.packages.set(name, folder)
    }
    const modules = [...this.modules]
    for (const module of this.dynamicRequirers) {
      const from = ExternalPackages.findPackageRoot(module)
      if (from === undefined || !this.modules.has(module)) continue
      for (const name of ExternalPackages.optionalPeers(from)) {
        const folder = this.find(name, from)
        const isThere = folder === undefined || this.packages.has(name) || modules.some((one) => isInside(folder, one))
        if (!isThere) this.packages.set(name, folder)
      }
    }
  }

  /** Returns all assets. Calls `bundle` for each asset that has imports of its own, and `used` for each file that a
   * module reads. */
  async finish(
    bundle: (file: string, place: string) => Promise<Uint8Array>,
    used: (file: string) => void
  ): Promise<ReadonlyArray<File>> {
    const done = new Set<string>()
    // Bundling an asset may add entries during this loop.
    for (const [path, readers] of this.read) {
      const present = [...readers].filter((module) => this.modules.has(module))
      const by = present.find((module) => !isInPackage(module)) ?? present[0]
      if (by === undefined) continue
      if (isInside(path, by) && path !== by && !this.wholeDirectories.has(path)) continue // the module's own directory
      const isGuess = this.guessed.has(path)
      for (const file of isGuess ? this.listIfWithinLimits(path) : this.listFiles(path)) {
        if (done.has(file) || file === by) continue
        done.add(file)
        used(file)
        const place = ModulePaths.toDeployedPath(this.entryFolder, file)
        // Copy a file unchanged if it is in a directory that a package reads, or if bundling it fails.
        const alone = (file !== path && isInPackage(by)) || isSelfContained(file, file === path)
        this.add(place, alone ? file : await bundle(file, place).catch(() => file))
        if (!isInPackage(by) && !isGuess) this.isNeeded = true
      }
    }
    this.addRuntimePackages()
    for (const [place, folder] of ExternalPackages.layOut(this.packages)) {
      for (const file of ExternalPackages.filesIn(folder)) {
        this.add(`${place}/${file.replaceAll("\\", "/")}`, Path.join(folder, file))
      }
    }
    return [...this.files.values()]
  }
}

/** Checks whether a file can run without being bundled. A file with relative imports qualifies only if its whole
 * directory is included. */
const isSelfContained = (file: string, isOne: boolean): boolean =>
  !sources.includes(Path.extname(file)) ||
  Syntax.dependencies(readFile(file).toString(), file).every((name) =>
    isBuiltin(name) ||
    (name.startsWith(".")
      ? !isOne
      : ExternalPackages.find(ExternalPackages.nameOf(name), Path.dirname(file)) === undefined)
  )

const resolveSymlinks = (path: string): string | undefined => {
  try {
    return Fs.realpathSync(path)
  } catch (cause) {
    const code = cause instanceof Error && "code" in cause ? cause.code : undefined
    if (code === "ELOOP") throw fileError(path, "is a circular symlink: remove it")
    if (code === "ENOENT" && Fs.lstatSync(path, { throwIfNoEntry: false }) !== undefined) {
      throw fileError(path, "is a broken symlink: remove it")
    }
    return undefined
  }
}

const readFile = (file: string): Buffer => {
  try {
    return Fs.readFileSync(file)
  } catch (cause) {
    throw fileError(file, `cannot be read: ${cause instanceof Error ? cause.message : String(cause)}`)
  }
}
