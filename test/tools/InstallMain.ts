/** Packs and installs the checkout, and prints the command that makes tests use that installation:
 * `eval "$(node test/tools/InstallMain.ts)"`. Run it again after changing the source. */
import process from "node:process"
import * as Installed from "./Installed.ts"

delete process.env[Installed.variable]
console.log(`export ${Installed.variable}=${Installed.get().prefix}`)
