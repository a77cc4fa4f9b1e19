/** The entry point of a Node.js app that has no start script. It runs the app's entry file as the main module. */
import * as Fs from "node:fs"
import * as Module from "node:module"
import * as Path from "node:path"
import process from "node:process"
import { pathToFileURL } from "node:url"
import * as Control from "./channel/Control.ts"
import * as ListenInterceptor from "./guest/ListenInterceptor.ts"
import * as LocalDomains from "./guest/LocalDomains.ts"
import * as AppServer from "./process/AppServer.ts"
import * as LaunchFile from "./process/LaunchFile.ts"
import * as ModuleHooks from "./process/ModuleHooks.ts"

const data: Control.ProcessData = JSON.parse(process.argv[2] ?? "")
const launch = LaunchFile.read(data.root)
const entry = Path.join(data.root, launch.entry ?? "")

/** Writes synchronously, so that the message arrives even if the app hangs or exits. This uses a plain pipe, because an
 * IPC channel would define `process.send`, and some apps behave differently when it exists. */
const write = (text: string): void => {
  try {
    Fs.writeFileSync(Control.messageDescriptor, text)
  } catch {
    // The supervisor has exited, so this process is about to be killed.
  }
}

const run = async ({ env }: Control.StartHead): Promise<unknown> => {
  const file = Fs.realpathSync(entry)
  Object.assign(process.env, { PORT: String(data.port) }, env)
  ModuleHooks.install(data.root, launch)
  if (launch.imports !== true) {
    process.argv.splice(1, Infinity, file)
    Module.runMain(file)
    // Let `runMain` reach the module loader first, or the module would not be marked as the main one.
    await new Promise((resolve) => setImmediate(resolve))
  }
  return import(pathToFileURL(file).href)
}

if (data.isDev === true) LocalDomains.install()
ListenInterceptor.install()
ListenInterceptor.assign(data.port, { followsVariable: launch.readsPort !== undefined })
await AppServer.serve({ ...data, launch, entry, run, write })
