/** Installs this directory's dependencies without install scripts, outside the source tree. Also used as vitest's
 * `globalSetup`. */
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"

const folder = Path.resolve(import.meta.dirname, "../../../node_modules/.cache/packages")
const lockfile = Fs.readFileSync(Path.join(import.meta.dirname, "package-lock.json"), "utf8")

const copy = (names: ReadonlyArray<string>): void => {
  for (const name of names) {
    Fs.rmSync(Path.join(folder, name), { recursive: true, force: true })
    Fs.cpSync(Path.join(import.meta.dirname, name), Path.join(folder, name), { recursive: true })
  }
}

/** Returns the `node_modules` directory, which is reused until the lockfile changes. */
export const modules = (): string => {
  const stamp = Path.join(folder, "node_modules/.installed.json")
  if (!Fs.existsSync(stamp) || Fs.readFileSync(stamp, "utf8") !== lockfile) {
    copy(["package.json", "package-lock.json", ".npmrc"])
    execFileSync("npm", ["ci"], { cwd: folder, stdio: ["ignore", "inherit", "inherit"] })
    Fs.writeFileSync(stamp, lockfile)
  }
  return Path.dirname(stamp)
}

/** Copies packages and their dependencies into a project, as `npm install` would. */
export const addTo = (project: string, names: ReadonlyArray<string>): void => {
  const installed: Record<string, { readonly dependencies?: object }> = JSON.parse(lockfile).packages
  const resolve = (from: string, name: string): string =>
    `${from}/node_modules/${name}` in installed ? `${from}/node_modules/${name}` : `node_modules/${name}`
  const paths = new Set(names.map((name) => `node_modules/${name}`))
  for (const path of paths) {
    Fs.cpSync(Path.join(modules(), "..", path), Path.join(project, path), { recursive: true })
    for (const name of Object.keys(installed[path]?.dependencies ?? {})) paths.add(resolve(path, name))
  }
}

export default (): void => {
  modules()
  copy(["functions", "sockets"])
}
