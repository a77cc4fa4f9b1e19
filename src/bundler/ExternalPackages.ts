/** Locates packages that ship unbundled, detects their native code, and lays them out in one `node_modules` tree. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as NativeTarget from "../os/NativeTarget.ts"

interface Manifest {
  readonly dependencies?: Readonly<Record<string, string>>
  readonly optionalDependencies?: Readonly<Record<string, string>>
  readonly peerDependencies?: Readonly<Record<string, string>>
  readonly peerDependenciesMeta?: Readonly<Record<string, { readonly optional?: boolean }>>
  readonly os?: unknown
  readonly cpu?: unknown
}

const manifestOf = (folder: string): Manifest => {
  try {
    return JSON.parse(Fs.readFileSync(Path.join(folder, "package.json"), "utf8")) ?? {}
  } catch {
    return {}
  }
}

/** Extracts `@scope/name` from `@scope/name/file`. */
export const nameOf = (specifier: string): string => specifier.split("/", specifier.startsWith("@") ? 2 : 1).join("/")

/** Returns the root directory of the package that contains `module`. */
export const findPackageRoot = (module: string): string | undefined =>
  /^.*[\\/]node_modules[\\/](?:@[^\\/]+[\\/])?[^\\/]+/s.exec(module)?.[0]

/** Finds a package's directory as Node.js would, searching upward from the directory `from`. */
export const find = (name: string, from: string): string | undefined => {
  for (let folder = from;; folder = Path.dirname(folder)) {
    const found = Path.join(folder, "node_modules", name)
    if (Path.basename(folder) !== "node_modules" && Fs.existsSync(Path.join(found, "package.json"))) {
      return Fs.realpathSync(found)
    }
    if (Path.dirname(folder) === folder) return undefined
  }
}

/** Lists files as relative paths, skipping nested packages. */
export const filesIn = (folder: string): ReadonlyArray<string> => {
  const found: Array<string> = []
  const walk = (inside: string): void => {
    for (const entry of Fs.readdirSync(Path.join(folder, inside), { withFileTypes: true })) {
      const path = Path.join(inside, entry.name)
      if (entry.isDirectory()) {
        if (entry.name !== "node_modules" && entry.name !== ".git") walk(path)
      } else if (Fs.statSync(Path.join(folder, path), { throwIfNoEntry: false })?.isFile() === true) found.push(path)
    }
  }
  walk("")
  return found.sort()
}

/** Finds platform-specific optional dependencies, which count as part of the package. */
const platformPackages = (folder: string): ReadonlyArray<string> =>
  Object.keys(manifestOf(folder).optionalDependencies ?? {}).flatMap((name) => {
    const part = find(name, folder)
    const { cpu, os } = part === undefined ? {} : manifestOf(part)
    return part === undefined || (cpu === undefined && os === undefined) ? [] : [part]
  })

const nativeMarkers = ["binding.gyp", "prebuilds", "build/Release", "build/Debug"]
const native = /(?:^|[\\/])[^.\\/]+$|\.(?:node|exe)$/

/** Returns the platforms that a package's native code supports, or none for a pure JavaScript package. */
export const platformsOf = (folder: string): ReadonlyArray<string> => {
  const parts = platformPackages(folder)
  const own = nativeMarkers.some((mark) => Fs.existsSync(Path.join(folder, mark))) ? [folder] : []
  const found = [...own, ...parts].flatMap((part) =>
    filesIn(part).filter((file) => native.test(file)).flatMap((file) =>
      NativeTarget.of(Fs.readFileSync(Path.join(part, file)))
    )
  )
  return [...new Set(found)].sort()
}

export const optionalPeers = (folder: string): ReadonlyArray<string> => {
  const peers = manifestOf(folder).peerDependenciesMeta ?? {}
  return Object.keys(peers).filter((name) => peers[name]?.optional === true).sort()
}

const dependenciesOf = (folder: string): ReadonlyArray<string> => {
  const { dependencies = {}, optionalDependencies = {}, peerDependencies = {}, peerDependenciesMeta = {} } = manifestOf(
    folder
  )
  const peers = Object.keys(peerDependencies).filter((name) => peerDependenciesMeta[name]?.optional !== true)
  return [...new Set([...Object.keys(dependencies), ...Object.keys(optionalDependencies), ...peers])].sort()
}

/** Resolves `name` in the new layout, trying `node_modules/a/node_modules/b` before `node_modules/b`. */
const resolveInLayout = (placed: ReadonlyMap<string, string>, at: string, name: string): string | undefined => {
  for (let folder = at;; folder = folder.slice(0, Math.max(folder.lastIndexOf("/node_modules/"), 0))) {
    const found = placed.get(folder === "" ? `node_modules/${name}` : `${folder}/node_modules/${name}`)
    if (found !== undefined || folder === "") return found
  }
}

/** Lays out the deployed `node_modules` tree so that every package resolves the same dependency versions as it does
 * locally. Returns a map from deployed paths to source directories. */
export const layOut = (roots: ReadonlyMap<string, string>): ReadonlyMap<string, string> => {
  const placed = new Map([...roots.keys()].sort().map((name) => [`node_modules/${name}`, roots.get(name) ?? ""]))
  for (const [at, folder] of placed) {
    for (const name of dependenciesOf(folder)) {
      const wanted = find(name, folder)
      const seen = resolveInLayout(placed, at, name)
      if (wanted === undefined || wanted === seen) continue
      placed.set(placed.has(`node_modules/${name}`) ? `${at}/node_modules/${name}` : `node_modules/${name}`, wanted)
    }
  }
  return placed
}
