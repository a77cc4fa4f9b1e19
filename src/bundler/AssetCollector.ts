/** Collects what a function needs beside its code.
 *
 * Job: takes note of the files that modules read and of the packages that cannot be bundled, while the code is bundled; then
 * makes the list of files that travel, each with its place relative to the code.
 * Boundary: `Places` finds the reads, `Packages` the dependencies, `Parcel` makes parts of the bytes. A link that leads out
 * of the project, or in a circle, is a failure that names it. */
import * as Fs from "node:fs"
import { isBuiltin } from "node:module"
import * as Path from "node:path"
import type { Plugin } from "rolldown"
import * as AssetIndex from "../functions/AssetIndex.ts"
import * as NativeTarget from "../os/NativeTarget.ts"
import { failed, shortest } from "./Diagnostic.ts"
import { sources } from "./Entry.ts"
import * as ExternalPackages from "./ExternalPackages.ts"
import * as ModulePaths from "./ModulePaths.ts"
import * as Syntax from "./Syntax.ts"

/** A file beside the code. */
export interface File {
  /** relative to the code, with `/`; may begin with `../` */
  readonly path: string
  readonly bytes: Uint8Array
  readonly executable: boolean
}

const isInPackage = (path: string): boolean => /[\\/]node_modules[\\/]/.test(path)
const isInside = (folder: string, path: string): boolean => path === folder || path.startsWith(folder + Path.sep)

/** The folder that a function's files may lie in: the package or repository around it. */
const projectOf = (folder: string): string => {
  for (let at = folder; Path.dirname(at) !== at; at = Path.dirname(at)) {
    if (["package.json", ".git"].some((name) => Fs.existsSync(Path.join(at, name)))) return at
  }
  return folder
}

/** Reads the files that the user named. */
const named = ""

export class AssetCollector {
  /** The function does not work without what travels with it; otherwise only a package may ask for it. */
  isNeeded = false
  private readonly files = new Map<string, File>()
  /** What is in the code, and who asks for files without being there. */
  private readonly modules: Set<string>
  private readonly packages = new Map<string, string>()
  /** What modules read, with those modules. */
  private readonly read = new Map<string, Set<string>>()
  private readonly asked = new Set<string>()
  private readonly guessed = new Set<string>()
  /** packages that are loaded by their names, with the folders of the modules that name them */
  private readonly called = new Map<string, string>()
  /** packages that some module does not do without */
  private readonly needed = new Set<string>()
  /** for each of them with native code, the machines that it is for */
  private readonly platformSets: Array<ReadonlyArray<string>> = []
  /** the machines that single add-ons are for; one of them may be chosen when the function runs */
  private readonly loose = new Set<string>()
  /** modules of packages that load others by names which they find out when they run */
  private readonly choosing = new Set<string>()
  private readonly entryFolder: string
  readonly project: string
  private readonly external: ReadonlyArray<string>
  private bytes = 0

  constructor(options: { readonly entryFolder: string; readonly external: ReadonlyArray<string> }) {
    this.entryFolder = options.entryFolder
    this.modules = new Set([named, options.entryFolder])
    this.project = projectOf(options.entryFolder)
    this.external = options.external
  }

  /** These modules are in the code; others were imported and left out, as nothing uses them. */
  contains(modules: ReadonlyArray<string>): void {
    for (const module of modules) this.modules.add(module.replace(/\?.*$/s, ""))
  }

  /** A module reads this path; `isAsked` if it wants all of a folder, even its own. */
  readonly reads = (path: string, by: string, isAsked = false): void => {
    if (isAsked) this.asked.add(path)
    this.guessed.delete(path)
    this.note(path, by)
  }

  private note(path: string, by: string): void {
    const known = this.read.get(path)
    if (known === undefined) this.read.set(path, new Set([by]))
    else known.add(by)
  }

  /** A file, a folder or a pattern that was named by hand. */
  include(pattern: string): void {
    const found = Fs.existsSync(pattern) ? [pattern] : Fs.globSync(pattern).map((path) => Path.resolve(path)).sort()
    if (found.length === 0) throw failed(pattern, "is among the files of the function, and there is no such file")
    for (const path of found) this.read.set(path, new Set([named]))
  }

  /** A module may read this path, which its text only resembles: it travels where nothing stands against that. */
  readonly mayRead = (path: string, by: string): void => {
    if (!isInside(this.project, path)) return
    if (!this.read.has(path)) this.guessed.add(path)
    this.note(path, by)
  }

  /** A package that is loaded by its name travels where it is installed. */
  readonly needs = (name: string, by: string): void => void this.called.set(name, Path.dirname(by))

  /** Leaves packages out that were named or have native code; where they are installed, they travel. */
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
        this.carry({ name, folder, importer, specifier })
        return { id: specifier, external: true }
      }
    },
    transform: {
      filter: { id: /^[^\0].*[\\/]node_modules[\\/]/s, code: /\brequire\(\s*[\w$.]+\s*\)/ },
      handler: (_, id) => void this.choosing.add(id)
    },
    load: {
      filter: { id: /\.node$/ },
      handler: (file) => {
        this.reads(file, this.entryFolder)
        for (const platform of NativeTarget.of(Fs.readFileSync(file))) this.loose.add(platform)
        const place = JSON.stringify(Path.posix.relative(at, ModulePaths.placeOf(this.entryFolder, file)))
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

  private carry({ folder, importer, name, specifier }: {
    readonly name: string
    readonly folder: string
    readonly importer: string
    readonly specifier: string
  }): void {
    const known = this.packages.get(name)
    if (known !== undefined && known !== folder) {
      throw failed(
        importer,
        `needs ${name} from ${shortest(folder)}, and others from ${shortest(known)}: install one version`
      )
    }
    this.packages.set(name, folder)
    if (this.needed.has(name)) return
    // an accelerator that a package can do without is no reason to refuse a machine
    const file = importer.replace(/\?.*$/s, "")
    if (!importer.startsWith("\0") && Syntax.isGuarded(readFile(file).toString(), file, specifier)) return
    this.needed.add(name)
    this.isNeeded = true
    if (this.isNative(folder)) this.platformSets.push(this.natives.get(folder) ?? [])
  }

  /** The machines that all native code is for; undefined when there is none. */
  get platforms(): ReadonlyArray<string> | undefined {
    const [first, ...rest] = [...this.platformSets, ...(this.loose.size === 0 ? [] : [[...this.loose]])]
    return first?.filter((platform) => rest.every((set) => set.includes(platform))).sort()
  }

  /** Adds a file of the user's disk, or what was made of it. */
  private add(path: string, source: string | Uint8Array): void {
    if (this.files.has(path)) return
    const stat = typeof source === "string" ? Fs.statSync(source) : undefined
    this.bytes += stat?.size ?? source.length
    if (this.bytes > AssetIndex.maxBytes || this.files.size >= AssetIndex.maxFiles) {
      throw failed(
        typeof source === "string" ? source : this.entryFolder,
        `does not fit: all files of a function may have ${
          AssetIndex.maxBytes / 1024 / 1024
        } MiB and be ${AssetIndex.maxFiles}; ` +
          "leave out what it does not read, or fetch it when the function runs"
      )
    }
    this.files.set(path, {
      path,
      bytes: typeof source === "string" ? readFile(source) : source,
      executable: ((stat?.mode ?? 0) & 0o111) !== 0
    })
  }

  /** Files below a folder that a module reads, or the file itself. */
  private listed(path: string, around: ReadonlyArray<string> = []): ReadonlyArray<string> {
    const real = resolved(path)
    if (real === undefined) return []
    if (!isInPackage(path) && real !== path && !isInside(this.project, real)) {
      throw failed(path, `is a link that leads out of ${shortest(this.project)}, to ${real}: copy what it leads to`)
    }
    const stat = Fs.statSync(real)
    if (stat.isFile()) return [path]
    if (!stat.isDirectory()) return [] // a socket, a pipe or a device is of this machine
    if (around.includes(real)) throw failed(path, `is a link to a folder around it, ${real}: remove it`)
    return Fs.readdirSync(path).filter((name) => name !== "node_modules" && name !== ".git").sort()
      .flatMap((name) => this.listed(Path.join(path, name), [...around, real]))
  }

  /** Nothing of a folder that is too large, or has links that lead nowhere. */
  private fitting(path: string): ReadonlyArray<string> {
    try {
      const files = this.listed(path)
      const bytes = files.reduce((sum, file) => sum + Fs.statSync(file).size, this.bytes)
      return bytes > AssetIndex.maxBytes || files.length + this.files.size > AssetIndex.maxFiles ? [] : files
    } catch {
      return []
    }
  }

  /** The driver of a database is installed beside the package that loads it by the name of a setting. */
  private choose(): void {
    for (const [name, from] of this.called) {
      const folder = this.find(name, from)
      if (folder !== undefined && !name.startsWith(".") && !this.packages.has(name)) this.packages.set(name, folder)
    }
    const modules = [...this.modules]
    for (const module of this.choosing) {
      const from = ExternalPackages.around(module)
      if (from === undefined || !this.modules.has(module)) continue
      for (const name of ExternalPackages.chosenOf(from)) {
        const folder = this.find(name, from)
        const isThere = folder === undefined || this.packages.has(name) || modules.some((one) => isInside(folder, one))
        if (!isThere) this.packages.set(name, folder)
      }
    }
  }

  /** All files, when the code is bundled. `bundle` makes one file of a module and what it imports; `used` is told of each
   * file that a module reads. */
  async finish(
    bundle: (file: string, place: string) => Promise<Uint8Array>,
    used: (file: string) => void
  ): Promise<ReadonlyArray<File>> {
    const done = new Set<string>()
    // bundling a file may bring more of them
    for (const [path, readers] of this.read) {
      const present = [...readers].filter((module) => this.modules.has(module))
      const by = present.find((module) => !isInPackage(module)) ?? present[0]
      if (by === undefined) continue
      if (isInside(path, by) && path !== by && !this.asked.has(path)) continue // the folder of the module itself
      const isGuess = this.guessed.has(path)
      for (const file of isGuess ? this.fitting(path) : this.listed(path)) {
        if (done.has(file) || file === by) continue
        done.add(file)
        used(file)
        const place = ModulePaths.placeOf(this.entryFolder, file)
        // folders of packages hold data; and what cannot be bundled may be text for others
        const alone = (file !== path && isInPackage(by)) || isAlone(file, file === path)
        this.add(place, alone ? file : await bundle(file, place).catch(() => file))
        if (!isInPackage(by) && !isGuess) this.isNeeded = true
      }
    }
    this.choose()
    for (const [place, folder] of ExternalPackages.layOut(this.packages)) {
      for (const file of ExternalPackages.filesIn(folder)) {
        this.add(`${place}/${file.replaceAll("\\", "/")}`, Path.join(folder, file))
      }
    }
    return [...this.files.values()]
  }
}

/** Whether a file is of use without the files that it imports. Those of one folder travel together. */
const isAlone = (file: string, isOne: boolean): boolean =>
  !sources.includes(Path.extname(file)) ||
  Syntax.dependencies(readFile(file).toString(), file).every((name) =>
    isBuiltin(name) ||
    (name.startsWith(".")
      ? !isOne
      : ExternalPackages.find(ExternalPackages.nameOf(name), Path.dirname(file)) === undefined)
  )

const resolved = (path: string): string | undefined => {
  try {
    return Fs.realpathSync(path)
  } catch (cause) {
    const code = cause instanceof Error && "code" in cause ? cause.code : undefined
    if (code === "ELOOP") throw failed(path, "is a link that leads to itself: remove it")
    if (code === "ENOENT" && Fs.lstatSync(path, { throwIfNoEntry: false }) !== undefined) {
      throw failed(path, "is a link to a file that is not there: remove it")
    }
    return undefined
  }
}

const readFile = (file: string): Buffer => {
  try {
    return Fs.readFileSync(file)
  } catch (cause) {
    throw failed(file, `cannot be read: ${cause instanceof Error ? cause.message : String(cause)}`)
  }
}
