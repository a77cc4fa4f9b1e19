/** Provides the CLI as users run it. A source checkout is slower, because each app's process strips types from the
 * executor's modules. */
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Installed from "../tools/Installed.ts"
import * as PreviousRelease from "../tools/PreviousRelease.ts"

export const current = (): string => Installed.get().bin

/** Unpacks the previous release where it finds this repository's dependencies, and returns its CLI. */
export const recorded = (release: string = PreviousRelease.version): string => {
  const folder = Path.join(Installed.root, "node_modules/.cache/bench", release)
  const archive = PreviousRelease.tarball(release)
  Fs.mkdirSync(folder, { recursive: true })
  execFileSync("tar", ["-xzf", archive, "-C", folder, "--strip-components=1"])
  return Path.join(folder, Installed.binInPackage)
}
