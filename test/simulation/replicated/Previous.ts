/** Loads a recorded package, with this checkout's copy of Effect. */
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import type { Library } from "./Trial.ts"

const root = Path.resolve(import.meta.dirname, "../../..")

export const load = async <Exports = Library>(release: string): Promise<Exports> => {
  const folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), `shoal-${release}-`))
  try {
    execFileSync("tar", ["-xzf", Path.join(root, `test/compat/${release}/recorded/shoal-${release}.tgz`), "-C", folder])
    Fs.symlinkSync(Path.join(root, "node_modules"), Path.join(folder, "node_modules"))
    const dist = Path.join(folder, "package/dist")
    return { release, ...await import(`${dist}/index.js`), ...await import(`${dist}/testing/index.js`) }
  } finally {
    Fs.rmSync(folder, { recursive: true })
  }
}
