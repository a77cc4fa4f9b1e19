/** Loaded into every Node.js process that an app's command line starts, before that process's main module.
 *
 * In a start script, one process may claim the instance and serve its calls directly: the one that runs the script's
 * main file, or else the first to start an HTTP server. All other processes keep their own output and error handling. */
import * as Module from "node:module"
import * as Net from "node:net"
import * as Path from "node:path"
import process from "node:process"
import { pathToFileURL } from "node:url"
import { isMainThread } from "node:worker_threads"
import type * as Control from "./channel/Control.ts"
import * as ListenInterceptor from "./guest/ListenInterceptor.ts"
import * as LocalDomains from "./guest/LocalDomains.ts"
import * as LaunchFile from "./process/LaunchFile.ts"
import * as ModuleHooks from "./process/ModuleHooks.ts"

const { SHOAL_APP_ROOT: root, SHOAL_INSTANCE: instance } = process.env
const launch = root === undefined ? {} : LaunchFile.read(root)

/** Resolves to a function that writes to the supervisor, or to undefined if another process was first. */
const claim = (data: Control.ScriptData, path: string): Promise<((text: string) => void) | undefined> =>
  new Promise((resolve) => {
    const socket = Net.connect(path).on("error", () => {}).on("close", () => resolve(undefined))
    socket.once("data", () => {
      process.env["SHOAL_INSTANCE"] = JSON.stringify({ ...data, claimPath: undefined })
      // Write synchronously, as Node.js does for standard output, so that the last lines survive a crash.
      Reflect.get(socket.unref(), "_handle")?.setBlocking?.(true)
      resolve((text) => void socket.write(text))
    })
  })

/** Whether this process runs the script's main file with the script's arguments. The same file may have run earlier
 * with other arguments, as in `node cli.js migrate && node cli.js serve`. */
const isMain = ({ words }: Control.ScriptData): boolean => {
  const [, file, ...args] = process.argv
  const expected = words.slice(-args.length - 1)
  return expected[0] !== undefined && Path.resolve(expected[0]) === file &&
    args.every((arg, at) => arg === expected[at + 1] || expected[at + 1]?.includes("$"))
}

/** Returns the main module's exports. Importing it before Node.js has begun to would run it ahead of the script's own
 * `--import` flags, and not as the main module. */
const mainExports = async (entry: string): Promise<unknown> => {
  const { href } = pathToFileURL(entry)
  const { promise, resolve } = Promise.withResolvers<void>()
  const hooks = Module.registerHooks({
    resolve: (specifier, context, next) => {
      if (context.parentURL === undefined) setImmediate(resolve)
      return next(specifier, context)
    }
  })
  await promise
  hooks.deregister()
  return import(href)
}

const serve = async (data: Control.ScriptData, path: string, run: (entry: string) => Promise<unknown>) => {
  const [write, AppServer] = await Promise.all([claim(data, path), import("./process/AppServer.ts")])
  if (write === undefined) {
    ListenInterceptor.release()
    return false
  }
  const [, file = process.execPath] = process.argv
  const entry = isMain(data) ? Module.createRequire(file).resolve(file) : file
  await AppServer.serve({ ...data, launch, entry, write, run: () => run(entry) })
  return true
}

const join = async (data: Control.ScriptData): Promise<void> => {
  const { claimPath } = data
  if (data.isDev === true) LocalDomains.install()
  ListenInterceptor.install()
  // The workers of a cluster share the port, so calls must reach them through it.
  const isWorker = process.send !== undefined && (await import("node:cluster")).default.isWorker
  ListenInterceptor.assign(data.port, { followsVariable: isWorker || isMain(data) })
  if (claimPath === undefined || isWorker) return ListenInterceptor.release()
  if (!isMain(data)) {
    let served: Promise<boolean> | undefined
    return ListenInterceptor.watch(() => served ??= serve(data, claimPath, () => Promise.resolve(undefined)))
  }
  const { promise: mayRun, resolve } = Promise.withResolvers<void>()
  const run = (entry: string): Promise<unknown> => {
    resolve()
    return mainExports(entry)
  }
  if (await serve(data, claimPath, run)) await mayRun
}

if (root !== undefined) ModuleHooks.install(root, launch)
if (instance !== undefined && isMainThread) await join(JSON.parse(instance))
