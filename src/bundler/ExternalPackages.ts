/** Packages that travel as folders, because they have native code or were asked for: which, and with what they need.
 *
 * Job: finds packages as Node does, tells whether one has native code, and lays a package and its dependencies out below
 * one `node_modules` so that each finds the version it found before.
 * Boundary: reads `package.json` and names of files; the files themselves are read by `Carrying`. */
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

/** `@scope/name` of `@scope/name/file`. */
export const nameOf = (specifier: string): string => specifier.split("/", specifier.startsWith("@") ? 2 : 1).join("/")

/** The folder of the package that a module belongs to. */
export const around = (module: string): string | undefined =>
  /^.*[\\/]node_modules[\\/](?:@[^\\/]+[\\/])?[^\\/]+/s.exec(module)?.[0]

/** The folder of a package, as a module in `from` finds it. */
export const find = (name: string, from: string): string | undefined => {
  for (let folder = from;; folder = Path.dirname(folder)) {
    const found = Path.join(folder, "node_modules", name)
    if (Path.basename(folder) !== "node_modules" && Fs.existsSync(Path.join(found, "package.json"))) {
      return Fs.realpathSync(found)
    }
    if (Path.dirname(folder) === folder) return undefined
  }
}

/** Files below a folder, relative to it, without the packages in it. */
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

/** What installs itself only on some machines belongs to the package that asks for it. */
const machineParts = (folder: string): ReadonlyArray<string> =>
  Object.keys(manifestOf(folder).optionalDependencies ?? {}).flatMap((name) => {
    const part = find(name, folder)
    const { cpu, os } = part === undefined ? {} : manifestOf(part)
    return part === undefined || (cpu === undefined && os === undefined) ? [] : [part]
  })

const marks = ["binding.gyp", "prebuilds", "build/Release", "build/Debug"]
const native = /(?:^|[\\/])[^.\\/]+$|\.(?:node|exe)$/

/** The machines that the native code of a package is for; nothing for a package without. */
export const platformsOf = (folder: string): ReadonlyArray<string> => {
  const parts = machineParts(folder)
  const own = marks.some((mark) => Fs.existsSync(Path.join(folder, mark))) ? [folder] : []
  const found = [...own, ...parts].flatMap((part) =>
    filesIn(part).filter((file) => native.test(file)).flatMap((file) =>
      NativeTarget.of(Fs.readFileSync(Path.join(part, file)))
    )
  )
  return [...new Set(found)].sort()
}

/** Packages that one in this folder uses where somebody has installed them. */
export const chosenOf = (folder: string): ReadonlyArray<string> => {
  const peers = manifestOf(folder).peerDependenciesMeta ?? {}
  return Object.keys(peers).filter((name) => peers[name]?.optional === true).sort()
}

const needsOf = (folder: string): ReadonlyArray<string> => {
  const { dependencies = {}, optionalDependencies = {}, peerDependencies = {}, peerDependenciesMeta = {} } = manifestOf(
    folder
  )
  const peers = Object.keys(peerDependencies).filter((name) => peerDependenciesMeta[name]?.optional !== true)
  return [...new Set([...Object.keys(dependencies), ...Object.keys(optionalDependencies), ...peers])].sort()
}

/** `node_modules/a/node_modules/b`, then `node_modules/b`. */
const visible = (placed: ReadonlyMap<string, string>, at: string, name: string): string | undefined => {
  for (let folder = at;; folder = folder.slice(0, Math.max(folder.lastIndexOf("/node_modules/"), 0))) {
    const found = placed.get(folder === "" ? `node_modules/${name}` : `${folder}/node_modules/${name}`)
    if (found !== undefined || folder === "") return found
  }
}

/** Where each folder goes: these packages at the top, with all they need. */
export const layOut = (roots: ReadonlyMap<string, string>): ReadonlyMap<string, string> => {
  const placed = new Map([...roots.keys()].sort().map((name) => [`node_modules/${name}`, roots.get(name) ?? ""]))
  for (const [at, folder] of placed) {
    for (const name of needsOf(folder)) {
      const wanted = find(name, folder)
      const seen = visible(placed, at, name)
      if (wanted === undefined || wanted === seen) continue
      placed.set(placed.has(`node_modules/${name}`) ? `${at}/node_modules/${name}` : `node_modules/${name}`, wanted)
    }
  }
  return placed
}
