/** Installs this directory's dependencies without install scripts, outside the source tree. Also used as vitest's
 * `globalSetup`. */
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"

const folder = Path.resolve(import.meta.dirname, "../../../node_modules/.cache/packages")
const lockfile = Fs.readFileSync(Path.join(import.meta.dirname, "package-lock.json"), "utf8")

const copy = (names: ReadonlyArray<string>, { from, to } = { from: import.meta.dirname, to: folder }): void => {
  for (const name of names) {
    Fs.rmSync(Path.join(to, name), { recursive: true, force: true })
    Fs.cpSync(Path.join(from, name), Path.join(to, name), { recursive: true })
  }
}

/** Installs a project's dependencies. Returns the `node_modules` directory, which is reused until the lockfile changes. */
export const install = (from: string, command: "ci" | "install" = "ci"): string => {
  const to = Path.join(folder, "..", Path.basename(from))
  const locked = Fs.readFileSync(Path.join(from, "package-lock.json"), "utf8")
  const stamp = Path.join(to, "node_modules/.installed.json")
  if (!Fs.existsSync(stamp) || Fs.readFileSync(stamp, "utf8") !== locked) {
    copy(["package.json", "package-lock.json"], { from, to })
    copy([".npmrc"], { from: import.meta.dirname, to })
    execFileSync("npm", [command], { cwd: to, stdio: ["ignore", "inherit", "inherit"] })
    Fs.writeFileSync(stamp, locked)
  }
  return Path.dirname(stamp)
}

export const modules = (): string => install(import.meta.dirname)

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
