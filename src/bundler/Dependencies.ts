/** Selects the installed packages to deploy, by following the dependencies that each package.json declares.
 *
 * Packages keep their place on disk, including symlinks, so the layouts of npm, pnpm and Yarn all resolve on a node as
 * they do locally. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as FileTree from "./FileTree.ts"
import * as Packages from "./Packages.ts"

/** Packages that a build step writes into `node_modules`, by the package that loads them. */
const generated = new Map([["@prisma/client", ".prisma/client"]])

const typesOrSourceMap = /\.d\.[mc]?ts$|\.[mc]?[jt]s\.map$/

export class Dependencies {
  readonly #tree: FileTree.FileTree
  /** The name of each selected package, by its real directory. */
  readonly #names = new Map<string, string>()
  readonly #found = new Set<string>()

  constructor(tree: FileTree.FileTree) {
    this.#tree = tree
  }

  /** Selects a package and its dependencies. Returns false if it is not installed. */
  add(name: string, from: string): boolean {
    const found = Packages.locate(name, from)
    if (found === undefined || this.#found.has(found)) return found !== undefined
    this.#found.add(found)
    const folder = this.#tree.follow(found)
    this.#linkPrograms(name, folder, Path.join(found, name.includes("/") ? "../.." : "..", ".bin"))
    this.addFolder(folder, name)
    return true
  }

  /** Selects the package in a real directory, and its dependencies. */
  addFolder(folder: string, name = Packages.nameAt(folder)): void {
    if (this.#names.has(folder) || !FileTree.isFile(Path.join(folder, "package.json"))) return
    this.#names.set(folder, name)
    for (const needed of [Packages.dependenciesOf(folder), generated.get(name) ?? []].flat()) this.add(needed, folder)
    // pnpm links every package into one shared directory, for packages that use one without declaring it.
    const store = /^.*[\\/]node_modules[\\/]\.pnpm(?=[\\/])/s.exec(folder)?.[0]
    const hoisted = store === undefined ? undefined : Packages.locate(name, store)
    if (hoisted !== undefined && Fs.realpathSync(hoisted) === folder) this.#tree.follow(hoisted)
  }

  /** Selects a project's production dependencies, and returns the required ones that are not installed. */
  addDeclared(project: string, { withDevelopment = false } = {}): ReadonlyArray<string> {
    const { dependencies, devDependencies, optionalDependencies } = Packages.manifestOf(project)
    for (const name of Object.keys({ ...optionalDependencies, ...withDevelopment && devDependencies })) {
      this.add(name, project)
    }
    return Object.keys(dependencies ?? {}).filter((name) => !this.add(name, project))
  }

  /** Adds the files of the selected packages to the tree. Type declarations and source maps often make up most of a
   * package, so they are left out unless `isComplete` is set or the TypeScript compiler may read them. */
  commit({ isComplete }: { readonly isComplete: boolean }): void {
    const keepsTypes = isComplete || this.#names.values().some((name) => name === "typescript")
    for (const folder of this.#names.keys()) {
      const nested = Path.join(folder, "node_modules")
      const isTrimmed = !keepsTypes && Packages.isInstalled(folder)
      // Only Shoal's source maps lead to this copy of its source.
      const source = isTrimmed && Packages.isInShoal(folder) ? Path.join(folder, "dist/src") : undefined
      const skip = (path: string): boolean =>
        path === nested || path === source || (isTrimmed && typesOrSourceMap.test(path))
      this.#tree.addAll(folder, { boundary: folder, keepsKeys: true, skipsBadLinks: true, skip })
    }
  }

  /** Links a package's programs into `.bin`. pnpm puts scripts with absolute paths there, which cannot be copied. */
  #linkPrograms(name: string, folder: string, bin: string): void {
    for (const [program, file] of Packages.programsOf(name, folder)) {
      const local = Path.join(bin, program)
      const target = Path.join(folder, file)
      if (!FileTree.isFile(local) || !FileTree.isFile(target)) continue
      const link = Path.join(Fs.realpathSync(bin), program)
      const isOthers = Fs.lstatSync(link).isSymbolicLink() && Fs.realpathSync(link) !== Fs.realpathSync(target)
      if (!isOthers && !this.#tree.has(link)) this.#tree.links.set(link, target)
    }
  }
}
