/** The last release, which is the only one that this checkout can share a cluster with. Its package is recorded. */
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Installed from "./Installed.ts"

export const version = "0.11.0"

/** Returns the recorded package. `release` may come from a command line, so any other release is rejected. */
export const tarball = (release: string = version): string => {
  if (release !== version) throw new Error(`the package of ${release} is not recorded; use ${version}`)
  return Path.join(Installed.root, `test/compat/${version}/recorded/shoal-${version}.tgz`)
}

/** Unpacks the package into an empty directory, with the checkout's dependencies, and returns its CLI. */
export const unpack = (folder: string, release: string = version): string => {
  Fs.mkdirSync(folder, { recursive: true })
  execFileSync("tar", ["-xzf", tarball(release), "-C", folder, "--strip-components=1"])
  Fs.symlinkSync(Path.join(Installed.root, "node_modules"), Path.join(folder, "node_modules"))
  return Path.join(folder, Installed.binInPackage)
}
