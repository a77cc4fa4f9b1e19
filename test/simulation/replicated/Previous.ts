/** Loads the previous release's package, with this checkout's copy of Effect. */
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import * as PreviousRelease from "../../tools/PreviousRelease.ts"
import type { Library } from "./Trial.ts"

export const load = async <Exports = Library>(release: string = PreviousRelease.version): Promise<Exports> => {
  using folder = Fs.mkdtempDisposableSync(Path.join(Os.tmpdir(), `shoal-${release}-`))
  PreviousRelease.unpack(folder.path, release)
  return { ...await import(`${folder.path}/dist/index.js`), ...await import(`${folder.path}/dist/testing/index.js`) }
}
