/** Installs this directory's dependencies without install scripts, outside the source tree. Also used as vitest's
 * `globalSetup`. */
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"

const folder = Path.resolve(import.meta.dirname, "../../../node_modules/.cache/packages")
const lockfile = Fs.readFileSync(Path.join(import.meta.dirname, "package-lock.json"), "utf8")
const entries: Record<string, { readonly version: string; readonly dependencies?: object }> =
  JSON.parse(lockfile).packages

const copy = (names: ReadonlyArray<string>, { from, to } = { from: import.meta.dirname, to: folder }): void => {
  for (const name of names) {
    Fs.rmSync(Path.join(to, name), { recursive: true, force: true })
    Fs.cpSync(Path.join(from, name), Path.join(to, name), { recursive: true })
  }
}

interface Project {
  readonly manifest: string
  readonly locked: string
}

const installCached = (name: string, { locked, manifest }: Project): string => {
  const to = Path.join(folder, "..", name)
  const stamp = Path.join(to, "node_modules/.installed.json")
  if (!Fs.existsSync(stamp) || Fs.readFileSync(stamp, "utf8") !== locked) {
    copy([".npmrc"], { from: import.meta.dirname, to })
    Fs.writeFileSync(Path.join(to, "package.json"), manifest)
    Fs.writeFileSync(Path.join(to, "package-lock.json"), locked)
    execFileSync("npm", ["ci", "--prefer-offline"], { cwd: to, stdio: ["ignore", "inherit", "inherit"] })
    Fs.writeFileSync(stamp, locked)
  }
  return Path.dirname(stamp)
}

/** Installs a project's dependencies. Returns the `node_modules` directory, which is reused until the lockfile changes. */
export const install = (from: string): string => {
  const read = (name: string): string => Fs.readFileSync(Path.join(from, name), "utf8")
  const project = { manifest: read("package.json"), locked: read("package-lock.json") }
  return installCached(Path.basename(from), project)
}

export const modules = (): string => install(import.meta.dirname)

/** Lists the lockfile's paths for some packages and everything that they depend on. */
const withDependencies = (names: ReadonlyArray<string>): ReadonlyArray<string> => {
  const resolve = (from: string, name: string): string =>
    `${from}/node_modules/${name}` in entries ? `${from}/node_modules/${name}` : `node_modules/${name}`
  const paths = new Set(names.map((name) => `node_modules/${name}`))
  for (const path of paths) {
    for (const name of Object.keys(entries[path]?.dependencies ?? {})) paths.add(resolve(path, name))
  }
  return [...paths]
}

/** Like `modules`, but installs only these packages. They must need no optional or peer dependencies. */
export const subset = (names: ReadonlyArray<string>): string => {
  const root = {
    dependencies: Object.fromEntries(names.map((name) => [name, entries[`node_modules/${name}`]?.version]))
  }
  const packages = { "": root, ...Object.fromEntries(withDependencies(names).map((path) => [path, entries[path]])) }
  const project = { manifest: JSON.stringify(root), locked: JSON.stringify({ lockfileVersion: 3, packages }) }
  return installCached(`packages-${names.join("-")}`, project)
}

/** Copies packages and their dependencies into a project, as `npm install` would. */
export const addTo = (project: string, names: ReadonlyArray<string>, source: string = modules()): void => {
  for (const path of withDependencies(names)) {
    Fs.cpSync(Path.join(source, "..", path), Path.join(project, path), { recursive: true })
  }
}

export default (): void => {
  modules()
  copy(["functions", "sockets"])
}
