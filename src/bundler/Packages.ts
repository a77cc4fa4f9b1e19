/** Locates installed packages and projects, reads their manifests and detects native code. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as NativeTarget from "../os/NativeTarget.ts"
import * as TextFile from "../os/text/TextFile.ts"

type Versions = Readonly<Record<string, string>>

export interface Manifest {
  readonly name?: unknown
  readonly type?: unknown
  readonly main?: unknown
  readonly exports?: unknown
  readonly bin?: string | Versions
  readonly scripts?: Versions
  readonly dependencies?: Versions
  readonly devDependencies?: Versions
  readonly optionalDependencies?: Versions
  readonly peerDependencies?: Versions
  readonly peerDependenciesMeta?: Readonly<Record<string, { readonly optional?: boolean }>>
  /** A list of globs, which Yarn also accepts under `packages`. */
  readonly workspaces?: ReadonlyArray<string> & { readonly packages?: ReadonlyArray<string> }
  readonly engines?: { readonly node?: unknown }
  readonly os?: unknown
  readonly cpu?: unknown
}

/** Reads a directory's package.json. A missing or invalid file counts as empty. */
export const manifestOf = (folder: string): Manifest => {
  try {
    return JSON.parse(TextFile.decodeLossy(Fs.readFileSync(Path.join(folder, "package.json")))) ?? {}
  } catch {
    return {}
  }
}

/** Extracts `@scope/name` from `@scope/name/file`. */
export const nameOf = (specifier: string): string => specifier.split("/", specifier.startsWith("@") ? 2 : 1).join("/")

/** Returns the root directory of the installed package that contains `path`, or undefined for the user's own code. */
export const rootOf = (path: string): string | undefined =>
  /^.*[\\/]node_modules[\\/](?:@[^\\/]+[\\/])?[^\\/]+/s.exec(path)?.[0]

export const isInstalled = (path: string): boolean => /[\\/]node_modules[\\/][^\\/]/.test(path)

/** Returns the name under which a package's directory is installed. */
export const nameAt = (root: string): string =>
  root.slice(root.lastIndexOf("node_modules") + "node_modules/".length).replaceAll("\\", "/")

/** Lists a directory and its ancestors, innermost first. */
export const ancestors = (folder: string): ReadonlyArray<string> =>
  Path.dirname(folder) === folder ? [folder] : [folder, ...ancestors(Path.dirname(folder))]

/** Finds the closest directory, starting at `folder`, that contains one of `names`. */
export const findUp = (folder: string, ...names: ReadonlyArray<string>): string | undefined =>
  ancestors(folder).find((at) => names.some((name) => Fs.existsSync(Path.join(at, name))))

/** Finds the enclosing package or repository. */
export const projectOf = (folder: string): string => findUp(folder, "package.json", ".git") ?? folder

/** Whether a directory is part of Shoal. The manifest decides, because an alias or a link can put it at any path. A
 * user's project may have the same name, but not the command. */
export const isInShoal = (folder: string): boolean => {
  const { bin, name } = manifestOf(projectOf(folder))
  return name === "shoal" && Object.hasOwn(Object(bin), "shoal")
}

/** Lists the members of the npm, pnpm or Yarn workspace at `root`. */
export const membersOf = (root: string): ReadonlyArray<string> => {
  const { workspaces } = manifestOf(root)
  const yaml = /^packages:.*(?:\r?\n(?:[ \t#-].*)?)*/m.exec(
    TextFile.readSync(Path.join(root, "pnpm-workspace.yaml")) ?? ""
  )
  const globs = [
    ...[workspaces?.packages ?? workspaces].flat(),
    ...yaml?.[0].replace(/^packages:|#.*|^\s*-/gm, "").match(/[^\s"',[\]]+/g) ?? []
  ].filter((glob) => typeof glob === "string" && !glob.startsWith("!"))
  const exclude = (path: string): boolean => Path.basename(path) === "node_modules"
  return Fs.globSync(globs.map((glob) => `${glob}/package.json`), { cwd: root, exclude })
    .map((file) => Path.join(root, file, "..")).sort()
}

/** Finds the root of the workspace that a project is a member of. */
export const workspaceOf = (project: string): string | undefined =>
  ancestors(project).slice(1).find((root) => membersOf(root).includes(project))

/** Lists a package's programs, as pairs of name and file. */
export const programsOf = (name: string, folder: string): ReadonlyArray<readonly [string, string]> => {
  const { bin } = manifestOf(folder)
  return typeof bin === "string" ? [[Path.posix.basename(name), bin]] : Object.entries(bin ?? {})
}

/** Finds a package's directory as Node.js would, searching upward from `from`. The result may be a symlink. */
export const locate = (name: string, from: string): string | undefined => {
  const parent = findUp(from, Path.join("node_modules", name, "package.json"))
  return parent === undefined ? undefined : Path.join(parent, "node_modules", name)
}

/** Lists the dependencies that a project declares but has not installed. */
export const missingOf = (project: string): ReadonlyArray<string> => {
  const { dependencies, devDependencies } = manifestOf(project)
  return Object.keys({ ...dependencies, ...devDependencies }).filter((name) => locate(name, project) === undefined)
}

const isForOtherSystems = (folder: string): boolean =>
  /^(?!.*(?:linux|!))/.test(JSON.stringify(manifestOf(folder).os ?? "linux"))

/** Finds the optional dependencies that are a package's builds for each platform, which count as part of it. A package
 * that lists none for Linux, as chokidar lists only `fsevents`, runs without them. */
const platformPackages = (folder: string): ReadonlyArray<string> => {
  const names = Object.keys(manifestOf(folder).optionalDependencies ?? {})
  return names.flatMap((name) => {
    const part = locate(name, folder)
    const { cpu, os } = part === undefined ? {} : manifestOf(part)
    const isExtra = part !== undefined && isForOtherSystems(part) && !names.some((each) => each.includes("linux"))
    return part === undefined || (cpu === undefined && os === undefined) || isExtra ? [] : [part]
  })
}

const nativeMarkers = ["binding.gyp", "prebuilds", "build/Release", "build/Debug"]

const binariesIn = (folder: string): ReadonlyArray<string> =>
  Fs.readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    const path = Path.join(folder, entry.name)
    if (entry.isDirectory()) return entry.name === "node_modules" || entry.name === ".git" ? [] : binariesIn(path)
    return entry.isFile() && /^[^.]+$|\.(?:node|exe)$/.test(entry.name) ? [path] : []
  })

/** Returns the platforms that a package's native code supports, or an empty list for a pure JavaScript package. */
export const platformsOf = (folder: string): ReadonlyArray<string> => {
  const isNative = isForOtherSystems(folder) ||
    nativeMarkers.some((mark) => Fs.existsSync(Path.join(folder, mark)))
  const own = isNative ? [folder] : []
  const binaries = [...own, ...platformPackages(folder)].flatMap(binariesIn)
  return [...new Set(binaries.flatMap((file) => NativeTarget.of(Fs.readFileSync(file))))].sort()
}

export const optionalPeers = (folder: string): ReadonlyArray<string> => {
  const peers = manifestOf(folder).peerDependenciesMeta ?? {}
  return Object.keys(peers).filter((name) => peers[name]?.optional === true).sort()
}

/** Lists the packages that a package may load. This includes optional peers, such as database drivers, but not those
 * that only supply types. */
export const dependenciesOf = (folder: string): ReadonlyArray<string> => {
  const { dependencies, optionalDependencies, peerDependencies, peerDependenciesMeta = {} } = manifestOf(folder)
  const peers = Object.keys({ ...peerDependencies, ...peerDependenciesMeta })
    .filter((name) => peerDependenciesMeta[name]?.optional !== true || !/^(?:typescript$|@types\/)/.test(name))
  return [...Object.keys({ ...dependencies, ...optionalDependencies }), ...peers]
}
