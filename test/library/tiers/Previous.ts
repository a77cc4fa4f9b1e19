/** Loads the recorded 0.4.0 package, with this checkout's copy of Effect. */
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import type { Library } from "./Trial.ts"

const root = Path.resolve(import.meta.dirname, "../../..")

export const load = async (): Promise<Library> => {
  const folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-0.4.0-"))
  try {
    execFileSync("tar", ["-xzf", Path.join(root, "test/compat/0.4.0/recorded/shoal-0.4.0.tgz"), "-C", folder])
    Fs.symlinkSync(Path.join(root, "node_modules"), Path.join(folder, "node_modules"))
    const dist = Path.join(folder, "package/dist")
    return { ...await import(`${dist}/index.js`), ...await import(`${dist}/testing/index.js`) }
  } finally {
    Fs.rmSync(folder, { recursive: true })
  }
}
