/** Starts executors and threads from the run's installation, if it has one, so that tests exercise the code that ships
 * and do not compile TypeScript for each start. `FromSource.io.test.ts` covers the source. */
import * as Path from "node:path"
import { fileURLToPath, pathToFileURL } from "node:url"
import * as Published from "../../src/build/Published.ts"
import * as EntryPoint from "../../src/os/EntryPoint.ts"
import * as Installed from "./Installed.ts"

const toInstalled = (main: URL): URL => {
  const name = Published.outputName(Path.relative(Installed.root, fileURLToPath(main)))
  return pathToFileURL(Path.join(Installed.get().folder, "dist", `${name}.js`))
}

if (Installed.isShared()) EntryPoint.redirect(toInstalled)
