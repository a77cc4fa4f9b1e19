/** Loaded into every Node.js process that an app's command line starts, before that process's main module. */
import process from "node:process"
import * as LaunchFile from "./process/LaunchFile.ts"
import * as ModuleHooks from "./process/ModuleHooks.ts"

const root = process.env["SHOAL_APP_ROOT"]
if (root !== undefined) ModuleHooks.install(root, LaunchFile.read(root))
