/** Provides the packages of `examples/notes`, which are not among the checkout's. Run it to install them in advance. */
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Installed from "../../tools/Installed.ts"

const cache = Path.join(Installed.root, "node_modules/.cache/notes")

/** Installs them once for each version of the example's manifest, and returns their `node_modules`. */
const install = (): string => {
  const manifest = Fs.readFileSync(Path.join(Installed.root, "examples/notes/package.json"), "utf8")
  const stamp = Path.join(cache, "node_modules/.installed.json")
  if (!Fs.existsSync(stamp) || Fs.readFileSync(stamp, "utf8") !== manifest) {
    Fs.mkdirSync(cache, { recursive: true })
    Fs.writeFileSync(Path.join(cache, "package.json"), manifest)
    const flags = ["--omit=dev", "--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund"]
    execFileSync("npm", ["install", ...flags], { cwd: cache, stdio: ["ignore", "inherit", "inherit"] })
    Fs.writeFileSync(stamp, manifest)
  }
  return Path.dirname(stamp)
}

/** Links those packages, and the installed Shoal, into a copy of the example. */
export const addPackages = (project: string): void => {
  const [from, to] = [install(), Path.join(project, "node_modules")]
  Fs.mkdirSync(to)
  for (const name of Fs.readdirSync(from)) Fs.symlinkSync(Path.join(from, name), Path.join(to, name))
  Fs.symlinkSync(Installed.get().folder, Path.join(to, "shoal"))
}

if (import.meta.main) install()
