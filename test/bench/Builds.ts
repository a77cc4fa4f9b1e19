/** Provides the CLI as users run it. A source checkout is slower, because each app's process strips types from the
 * executor's modules. */
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Installed from "../tools/Installed.ts"

export const current = (): string => Installed.get().bin

/** Unpacks a recorded release where it finds this repository's dependencies, and returns its CLI. */
export const recorded = (release: string): string => {
  const folder = Path.join(Installed.root, "node_modules/.cache/bench", release)
  const archive = Path.join(Installed.root, `test/compat/${release}/recorded/shoal-${release}.tgz`)
  Fs.mkdirSync(folder, { recursive: true })
  execFileSync("tar", ["-xzf", archive, "-C", folder, "--strip-components=1"])
  return Path.join(folder, "dist/cli/main.js")
}
