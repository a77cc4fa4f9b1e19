/** Finds the files that a Node.js app needs at runtime, and adds them to a `FileTree`.
 *
 * `@vercel/nft` follows imports and evaluates path expressions. This module adds two more kinds of files: project files
 * that the user's code names in string literals, and every file of a package that refers to its own location. */
import type * as Nft from "@vercel/nft"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import { parseSync } from "rolldown/utils"
import { Compiler } from "./Compiler.ts"
import * as Entry from "./Entry.ts"
import * as FileTree from "./FileTree.ts"
import * as Needs from "./Needs.ts"
import * as Packages from "./Packages.ts"
import * as Usage from "./Usage.ts"

type Resolve = NonNullable<Nft.NodeFileTraceOptions["resolve"]>

export interface Options {
  readonly tree: FileTree.FileTree
  /** The app's working directory. */
  readonly cwd: string
  readonly entry: string
}

/** If a package exceeds these limits, only its traced files are included. */
const wholePackageLimit = { files: 1000, bytes: 32 * 1024 * 1024 }

const isSource = (file: string): boolean => Entry.sources.includes(Path.extname(file))

const literalRequire = /\brequire\s*\(\s*(["'])([^"'\n]+)\1\s*\)/g
/** Matches everything that nft looks for, other than imports with literal specifiers. */
const needsAnalysis =
  /\brequire\s*(?:\((?!\s*(["'])[^"'\n]+\1\s*\))|\.\w)|createRequire|import\.meta|__dirname|__filename|["'](?:node:)?(?:fs|module|bindings|pkginfo)["'/]|-gyp|export\s*\{\s*\}\s*from/

/** Reduces a module's source to its imports, unless other code in the module might refer to a file. This makes tracing
 * large libraries several times faster. */
const summarize = (file: string, source: string): string => {
  if (needsAnalysis.test(source)) return source
  const { dynamicImports, staticExports, staticImports } = parseSync(file, source).module
  if (dynamicImports.length > 0) return source
  const imports = [...staticImports, ...staticExports.flatMap(({ entries }) => entries)]
    .map(({ moduleRequest }) => moduleRequest === null ? "" : `import ${JSON.stringify(moduleRequest.value)}`)
  return [...imports, ...source.match(literalRequire) ?? []].join(";")
}

/** Whether Node.js resolves `specifier` to `target` without help. */
const isNativeResolution = (specifier: string, importer: string, target: string, isRequire: boolean): boolean => {
  if (isRequire && /\.(?:c?js|json|node)$/.test(target)) return true
  if (/^[./]/.test(specifier)) {
    return Path.extname(specifier) !== "" && Path.basename(specifier) === Path.basename(target)
  }
  const name = Packages.nameOf(specifier)
  if (name === specifier || specifier.startsWith("#") || Path.basename(specifier) === Path.basename(target)) return true
  const folder = Packages.locate(name, Path.dirname(importer))
  return folder === undefined || Packages.manifestOf(folder).exports !== undefined
}

export class Tracer {
  readonly compiler: Compiler
  /** Paths and packages that the code may use, but that are too large or contain a bad symlink. */
  readonly unshipped = new Set<string>()
  readonly #options: Options
  readonly #project: string
  /** Files outside `node_modules` are included only if they are in one of these directories. This keeps out paths such
   * as `/etc/hosts` and `~/.config`. */
  readonly #roots = new Set<string>()
  /** For each file, the text that nft analyzes in place of the file's real contents. */
  readonly #texts = new Map<string, Promise<string | null>>()
  readonly #wholePackages = new Set<string>()
  /** Credential files that the code names explicitly. */
  readonly #named = new Set<string>()
  #mayLoadAnyPackage = false

  constructor(options: Options) {
    this.#options = options
    this.#project = Packages.projectOf(options.cwd)
    this.#roots.add(this.#project)
    this.compiler = new Compiler(options.cwd)
  }

  /** Adds `modules` and everything that they need. */
  async trace(modules: ReadonlyArray<string>): Promise<void> {
    const nft = await import("@vercel/nft")
    const { cwd, tree } = this.#options
    const base = Path.parse(cwd).root
    const cache = {}
    const existing = new Set(tree.sources)
    for (let next = modules; next.length > 0;) {
      for (const module of next) this.#allow(module)
      const { fileList } = await nft.nodeFileTrace([...next], {
        base,
        cache,
        // Give nft a fake working directory. Otherwise, a path that a package builds from `process.cwd()` could match
        // the whole project.
        processCwd: Path.join(cwd, ".shoal", "none"),
        mixedModules: true,
        moduleSyncCatchall: true,
        ignore: (path) => !this.#isAllowed(Path.join(base, path)),
        readFile: (path) => this.#read(path),
        resolve: (...values) => this.#resolve(nft, ...values)
      })
      for (const path of [...fileList].sort()) this.#add(Path.join(base, path))
      // Files that were included by name may be modules with imports of their own.
      next = tree.sources.filter((file) =>
        isSource(file) && !Packages.isInstalled(file) && !this.#texts.has(file) && !existing.has(file)
      )
      for (const file of next) existing.add(file)
    }
    for (const folder of [...this.#wholePackages].sort()) {
      tree.attempt((target) => target.addAll(folder, FileTree.packageOptions(folder)), wholePackageLimit)
    }
    const { dependencies = {} } = this.#mayLoadAnyPackage ? Packages.manifestOf(this.#project) : {}
    for (const name of Object.keys(dependencies)) {
      if (!tree.attempt((target) => target.addPackage(name, cwd))) this.unshipped.add(name)
    }
  }

  #allow(module: string): void {
    if (!Packages.isInstalled(module)) this.#roots.add(Packages.projectOf(Path.dirname(module)))
  }

  #isAllowed(path: string): boolean {
    return Packages.isInstalled(path) || [...this.#roots].some((root) => FileTree.isInside(root, path))
  }

  #add(path: string): void {
    const { tree } = this.#options
    const stats = Fs.lstatSync(path, { throwIfNoEntry: false })
    if (stats === undefined || tree.has(path)) return
    if (Packages.isInstalled(path) || Path.basename(path) === "node_modules") {
      if (stats.isFile()) tree.add(path)
      else if (Fs.existsSync(path)) tree.follow(path)
      return
    }
    const names = Path.relative(this.#project, path).split(Path.sep)
    if (names.some(FileTree.isToolDirectory)) return
    if (names.some(FileTree.isCredentials) && !this.#named.has(Path.basename(path))) tree.withheld.add(path)
    else if (stats.isFile()) tree.add(path)
    else if (stats.isSymbolicLink()) {
      const target = FileTree.targetOf(path, (real) => this.#isAllowed(real))
      tree.addAll(path, this.#directoryOptions(FileTree.isInside(this.#project, target) ? this.#project : target))
    }
  }

  #directoryOptions(boundary: string): FileTree.DirectoryOptions {
    return { boundary, keepsKeys: true, skip: (path) => Path.basename(path) === "node_modules" }
  }

  #read(file: string): Promise<string | null> {
    const text = this.#texts.get(file) ?? this.#analyze(file)
    this.#texts.set(file, text)
    return text
  }

  async #analyze(file: string): Promise<string | null> {
    if (!FileTree.isFile(file)) return Fs.existsSync(file) ? "" : null
    const source = FileTree.read(file).toString().replace(/^\ufeff/, "")
    if (file.endsWith(".json")) return source
    if (!isSource(file) && (Path.extname(file) !== "" || source.includes("\0"))) return ""
    const root = Packages.rootOf(file)
    if (root !== undefined) {
      if (Usage.mayUseLocation.test(source)) this.#wholePackages.add(root)
      for (const peer of Needs.runtimePeers(file, source)) this.#options.tree.addPackage(peer, root)
      if (/\.[mc]?js$/.test(file)) return summarize(file, source)
    }
    const compiled = await this.compiler.compile(file, source)
    if (compiled !== undefined && root === undefined) this.#addReferences(file, Usage.of(compiled.program))
    return compiled?.code.replaceAll("process.cwd()", () => JSON.stringify(this.#options.cwd)) ?? ""
  }

  #addReferences(module: string, usage: Usage.Usage): void {
    const { cwd, entry, tree } = this.#options
    const [folder, project] = [Path.dirname(module), this.#project]
    for (const name of usage.packages) if (!name.startsWith(".")) tree.addPackage(name, folder)
    if (usage.computedImport === "any") this.#mayLoadAnyPackage = true
    for (const text of usage.paths) this.#named.add(Path.basename(text))
    // Let `new URL("../shared/page.html", import.meta.url)` reach outside the project.
    const depth = Math.max(0, ...[...usage.paths].map((text) => text.split("/").filter((name) => name === "..").length))
    const above = Packages.ancestors(folder)[depth] ?? folder
    if (usage.location !== undefined && !FileTree.isInside(above, Os.homedir())) this.#roots.add(above)
    const options = this.#directoryOptions(project)
    if (usage.usesOwnDirectory === true) {
      tree.attempt((target) => target.addAll(folder, { ...options, keepsKeys: false }))
    }
    const workingDirectories = [cwd, Path.dirname(entry), project]
    for (
      const { base, isCertain, path } of Usage.referencedPaths(usage, {
        module,
        project,
        bases: [...workingDirectories, folder]
      })
    ) {
      if (isCertain) tree.addAll(path, options)
      else if (!tree.attempt((target) => target.addAll(path, options))) this.unshipped.add(path)
      if (isCertain || this.unshipped.has(path)) continue
      // The code may expect a different working directory than it gets. Add a symlink so that the relative path still
      // resolves.
      const [name = ".."] = Path.relative(base, path).split(Path.sep)
      const alias = Path.join(cwd, name)
      if (workingDirectories.includes(base) && !Fs.existsSync(alias) && !tree.links.has(alias)) {
        tree.links.set(alias, Path.join(base, name))
      }
    }
  }

  async #resolve(nft: typeof Nft, ...[specifier, importer, job, isRequire]: Parameters<Resolve>): ReturnType<Resolve> {
    const { compiler } = this
    const generated = compiler.resolutions.get(importer)?.get(specifier)
    const isGenerated = generated !== undefined && !Fs.existsSync(generated)
    if (isGenerated && compiler.resolutions.get(generated) === undefined) return []
    const found = await nft.resolve(specifier, importer, job, isRequire).catch(() => undefined)
    const [first] = [found ?? []].flat()
    if (first?.startsWith("node:") === true) return first
    const target = first ?? compiler.resolve(specifier, importer, isRequire)
    if (target === undefined) return []
    this.#allow(target)
    // nft resolves a dynamic `require` to the absolute paths of its candidates.
    const isNative = first !== undefined && isNativeResolution(specifier, importer, target, isRequire)
    if (!isGenerated && !isNative && !Path.isAbsolute(specifier)) compiler.redirect(importer, specifier, target)
    return found ?? target
  }
}
