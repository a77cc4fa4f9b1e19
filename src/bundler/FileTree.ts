/** Collects the files to deploy. Files are keyed by their real local paths, so the deployed tree has the same layout as
 * the project.
 *
 * When a directory is added, credential files are left out, and a symlink that points outside the project is an
 * error. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as AssetIndex from "../contract/AssetIndex.ts"
import * as SystemError from "../os/SystemError.ts"
import { displayPath, fileError } from "./Diagnostic.ts"
import * as Packages from "./Packages.ts"
import type * as PackedFile from "./PackedFile.ts"

/** Says what becomes of a file whose content must not be deployed. */
export type Classify = (file: string) => "emptied" | "omitted" | undefined

export interface Options {
  readonly classify?: Classify | undefined
  /** Whether to copy the targets of symlinks. Otherwise, the links themselves are recorded. */
  readonly copiesLinks: boolean
  /** Globs of files to leave out. */
  readonly excluded: ReadonlyArray<string>
  readonly privateFiles?: ReadonlyArray<string> | undefined
}

export interface DirectoryOptions {
  /** Symlinks must stay inside this directory. */
  readonly boundary: string
  /** Where to place the files. Default: their own location. */
  readonly as?: string
  /** `target` is the path that the file would have in the tree. */
  readonly skip?: (path: string, isFile: boolean, target: string) => boolean
  /** Whether to leave out a symlink that cannot be deployed, instead of failing. */
  readonly skipsBadLinks?: boolean
  /** Whether to include private keys. Set this when the user's code or configuration explicitly refers to the
   * directory. */
  readonly keepsKeys?: boolean
}

export const isInside = (folder: string, path: string): boolean =>
  path === folder || path.startsWith(folder.endsWith(Path.sep) ? folder : folder + Path.sep)

export const isFile = (path: string): boolean => statOf(path)?.isFile() === true
export const isDirectory = (path: string): boolean => statOf(path)?.isDirectory() === true

const statOf = (path: string): Fs.Stats | undefined => {
  try {
    return Fs.statSync(path)
  } catch {
    return undefined
  }
}

export const read = (file: string): Buffer => {
  try {
    return Fs.readFileSync(file)
  } catch (cause) {
    throw fileError(file, `cannot be read: ${cause instanceof Error ? cause.message : String(cause)}`)
  }
}

const toolDirectory = /^\.(?:git|hg|svn|shoal)$/
const credentials =
  /^(?:.*\.env|\.env(?:\..*|rc)|\.dev\.vars|.*\.tfstate(?:\.backup)?|\.(?:npmrc|netrc|pypirc|git-credentials|ssh|aws|gnupg|kube))$/
const settingsFile = /^(?:function|shoal)\.json$/
const template = /\.(?:example|sample|template)$/

/** Whether a file or directory name conventionally holds credentials, such as `.env.local` or `.ssh`. */
export const isCredentials = (name: string): boolean => credentials.test(name) && !template.test(name)

export const isToolDirectory = (name: string): boolean => toolDirectory.test(name)

export const isPrivateKey = (file: string): boolean =>
  /\.(?:key|p12|pfx)$|[\\/]id_(?:rsa|dsa|ecdsa|ed25519)$/i.test(file) ||
  (/\.pem$|(?:account|credentials|adminsdk|key)[^\\/]*\.json$/i.test(file) && isFile(file) &&
    read(file).includes("PRIVATE KEY-----"))

/** Whether a file belongs to an installed Node.js or Python package. */
export const isThirdParty = (path: string): boolean => /[\\/](?:node_modules|site-packages)[\\/]/.test(path)

/** Resolves a symlink, or explains why it cannot be deployed. */
const targetOf = (link: string, isAllowed: (target: string) => boolean): string => {
  let target: string
  try {
    target = Fs.realpathSync(link)
  } catch (cause) {
    throw fileError(link, `is a ${SystemError.codeOf(cause) === "ELOOP" ? "circular" : "broken"} symlink: remove it`)
  }
  if (isAllowed(target)) return target
  throw fileError(
    link,
    `is a symlink that points outside the project, to ${target}: replace the link with a copy of its target`
  )
}

/** Returns a test for an absolute path or glob. The directories that exist at its start are literal, because a project's
 * own path may contain brackets. */
export const toMatcher = (glob: string): (path: string) => boolean => {
  const base = Packages.ancestors(Path.dirname(glob)).find(isDirectory) ?? ""
  const pattern = glob.slice(base.length)
  // Globs are slow, so test their literal ends first.
  const [prefix = "", suffix = ""] = [/^[^*?[{(!+@]*/, /[^*?\]})/]*$/].map((part) => part.exec(pattern)?.[0])
  const start = base + prefix
  return (path) =>
    isInside(glob, path) ||
    (path.startsWith(start) && path.endsWith(suffix) && Path.matchesGlob(path.slice(base.length), pattern))
}

export class FileTree {
  /** Maps each symlink to its target. */
  readonly links = new Map<string, string>()
  readonly emptyDirectories = new Set<string>()
  /** The directories whose contents were listed. */
  readonly directories = new Set<string>()
  /** Files that were left out because they appear to hold credentials. */
  readonly withheld = new Set<string>()
  /** The files that `classify` emptied or omitted. */
  readonly foreign = new Set<string>()
  /** Paths that were left out because they are too large, or because of a symlink that cannot be deployed. */
  readonly unshipped = new Set<string>()
  /** The real paths of files with other functions' variables. Like credentials, they are added only by name. */
  readonly privateFiles: Set<string>
  /** Paths that would have been added if they existed. */
  readonly probes = new Set<string>()
  /** Maps each path to the file to copy there, or to generated content. */
  readonly #sources = new Map<string, { readonly source: string; readonly stats: Fs.Stats } | Uint8Array>()
  readonly #exclusions: ReadonlyArray<(path: string) => boolean>
  readonly #options: Options
  #bytes = 0

  constructor(options: Options) {
    this.#options = options
    this.privateFiles = new Set(options.privateFiles)
    this.#exclusions = options.excluded.map(toMatcher)
  }

  /** The local files that the tree copies. */
  get sources(): ReadonlyArray<string> {
    return [...this.#sources.values()].flatMap((content) => "source" in content ? content.source : [])
  }

  /** Whether the tree has half as many files or bytes as a function may have. */
  get isHalfFull(): boolean {
    return this.#bytes * 2 >= AssetIndex.maxBytes || this.#sources.size * 2 >= AssetIndex.maxFiles
  }

  has(path: string): boolean {
    return this.#sources.has(path)
  }

  add(path: string, source: string | Uint8Array = path): void {
    if (this.#sources.has(path) || (typeof source === "string" && this.isExcluded(source))) return
    const treatment = typeof source === "string" ? this.#options.classify?.(source) : undefined
    if (treatment !== undefined) {
      this.foreign.add(String(source))
      return treatment === "emptied" ? this.add(path, new Uint8Array()) : undefined
    }

    const content = typeof source === "string" ? { source, stats: Fs.statSync(source) } : source
    this.#bytes += "source" in content ? content.stats.size : content.length
    if (this.#bytes > AssetIndex.maxBytes || this.#sources.size >= AssetIndex.maxFiles) {
      throw fileError(
        path,
        `cannot be included: a function is limited to ${AssetIndex.maxBytes / 2 ** 20} MiB and ` +
          `${AssetIndex.maxFiles} files; exclude files with "files": ["!PATTERN"] in function.json`
      )
    }
    this.#sources.set(path, content)
  }

  remove(path: string): void {
    const content = this.#sources.get(path)
    if (content !== undefined) this.#bytes -= "source" in content ? content.stats.size : content.length
    this.#sources.delete(path)
  }

  /** Adds a file, or adds a directory recursively. */
  addAll(path: string, options: DirectoryOptions): void {
    const isMoved = options.as !== undefined || this.#options.copiesLinks
    if (!isMoved) this.follow(Path.dirname(path))
    const from = isMoved ? path : Path.join(Fs.realpathSync(Path.dirname(path)), Path.basename(path))
    this.#visit(from, options.as ?? from, options, [])
  }

  /** Runs `add`, and undoes its changes if the files cannot be deployed. Returns whether it succeeded. */
  attempt(add: () => void): boolean {
    const bytes = this.#bytes
    const sizes = [this.#sources, this.links, this.emptyDirectories, this.directories, this.withheld, this.unshipped]
      .map((entries) => [entries, entries.size] as const)
    try {
      add()
      return true
    } catch {
      for (const [entries, size] of sizes) for (const key of [...entries.keys()].slice(size)) entries.delete(key)
      this.#bytes = bytes
      return false
    }
  }

  /** Records every symlink along a path, and returns the real path. */
  follow(path: string): string {
    const real = Fs.realpathSync.native(path)
    if (real === path) return path
    const link = Path.join(this.follow(Path.dirname(path)), Path.basename(path))
    if (link !== real) this.links.set(link, real)
    return real
  }

  /** Returns the closest common ancestor of `folder` and everything in the tree. */
  rootWith(folder: string): string {
    const paths = [...this.#sources.keys(), ...[...this.links].flat(), ...this.emptyDirectories]
    return Packages.ancestors(folder).find((root) => paths.every((path) => isInside(root, path))) ?? folder
  }

  list(root: string): ReadonlyArray<PackedFile.Input> {
    return [...this.#sources].map(([local, content]) => {
      const path = relativeTo(root, local)
      return "source" in content ? { path, ...content } : { path, bytes: content, executable: hasShebang(content) }
    })
  }

  isExcluded(path: string): boolean {
    return this.#exclusions.some((matches) => matches(path))
  }

  #isPrivate(path: string, entry: Fs.Dirent): boolean {
    return this.privateFiles.has(entry.isSymbolicLink() && isFile(path) ? Fs.realpathSync(path) : path)
  }

  #visit(from: string, to: string, options: DirectoryOptions, parents: ReadonlyArray<string>): void {
    if (this.isExcluded(from)) return
    const stats = Fs.lstatSync(from)
    if (stats.isFile() || this.#options.classify?.(from) !== undefined) return this.add(to, from)
    if (stats.isSymbolicLink()) {
      const visit = (): void => this.#visitLink(from, to, options, parents)
      if (options.skipsBadLinks !== true) visit()
      else if (!this.attempt(visit)) this.unshipped.add(from)
      return
    }
    if (!stats.isDirectory()) return // a socket, pipe or device
    this.directories.add(from)
    const entries = Fs.readdirSync(from, { withFileTypes: true }).sort((a, b) => a.name < b.name ? -1 : 1)
    if (entries.length === 0) this.emptyDirectories.add(to)
    const isOwn = !isThirdParty(from + Path.sep)
    for (const entry of entries) {
      const path = from + Path.sep + entry.name
      const target = to + Path.sep + entry.name
      if (isToolDirectory(entry.name) || options.skip?.(path, entry.isFile(), target) === true) continue
      if (this.#isPrivate(path, entry)) {
        if (!settingsFile.test(entry.name) && !this.isExcluded(path)) this.withheld.add(path)
        continue
      }

      const isSecret = isOwn &&
        (isCredentials(entry.name) || (options.keepsKeys !== true && !entry.isDirectory() && isPrivateKey(path)))
      if (isSecret && !this.isExcluded(path)) this.withheld.add(path)
      else if (entry.isFile()) this.add(target, path)
      else this.#visit(path, target, options, [...parents, from])
    }
  }

  #visitLink(from: string, to: string, options: DirectoryOptions, parents: ReadonlyArray<string>): void {
    // Links in `node_modules` are treated leniently. Tools often leave dangling links there, and package managers link
    // to packages in a shared store outside the project.
    const isPackage = Packages.isInstalled(from)
    if (this.links.has(to) || (isPackage && !Fs.existsSync(from))) return
    const target = targetOf(from, (real) => isInside(options.boundary, real) || (isPackage && isInPackage(real)))
    const isParent = parents.includes(target)
    if (this.#options.copiesLinks || from !== to) {
      if (isParent) throw fileError(from, `is a symlink to a parent directory, ${displayPath(target)}: remove the link`)
      return this.#visit(target, to, options, parents)
    }
    this.links.set(to, target)
    if (!this.directories.has(target)) this.#visit(target, target, options, parents)
  }
}

const hasShebang = (bytes: Uint8Array): boolean => bytes[0] === 0x23 && bytes[1] === 0x21

const isInPackage = (path: string): boolean =>
  Packages.isInstalled(path) || Fs.existsSync(Path.join(path, "package.json"))

/** Returns a slash-separated relative path. */
export const relativeTo = (root: string, path: string): string =>
  (path.startsWith(root + Path.sep) ? path.slice(root.length + 1) : Path.relative(root, path)).replaceAll(Path.sep, "/")
