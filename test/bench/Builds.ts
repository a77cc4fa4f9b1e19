/** Provides the CLI as users run it. A source checkout is slower, because each app's process strips types from the
 * executor's modules. */
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"

const root = Path.resolve(import.meta.dirname, "../..")

const modifiedAt = (path: string): number => Fs.statSync(Path.join(root, path), { throwIfNoEntry: false })?.mtimeMs ?? 0

/** Builds the package unless `dist` is newer than the sources, and returns its CLI. */
export const current = (): string => {
  const builtAt = modifiedAt("dist/package.json")
  if (Fs.globSync(["src/**", "package*.json"], { cwd: root }).some((at) => modifiedAt(at) > builtAt)) {
    execFileSync(process.execPath, [Path.join(root, "src/build/BuildMain.ts"), "--runs"], { cwd: root })
  }
  return Path.join(root, "dist/cli/main.js")
}

/** Unpacks a recorded release where it finds this repository's dependencies, and returns its CLI. */
export const recorded = (release: string): string => {
  const folder = Path.join(root, "node_modules/.cache/bench", release)
  const archive = Path.join(root, `test/compat/${release}/recorded/shoal-${release}.tgz`)
  Fs.mkdirSync(folder, { recursive: true })
  execFileSync("tar", ["-xzf", archive, "-C", folder, "--strip-components=1"])
  return Path.join(folder, "dist/cli/main.js")
}
