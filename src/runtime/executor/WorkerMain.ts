/** The entry point of a worker thread, which boots as a spare and then runs one function.
 *
 * To boot quickly, the worker does not import Effect. Invariants: F2. */
import * as Module from "node:module"
import * as Path from "node:path"
import process from "node:process"
import { pathToFileURL } from "node:url"
import { parentPort, workerData } from "node:worker_threads"
import type * as Control from "./channel/Control.ts"
import * as AbortSignals from "./guest/AbortSignals.ts"
import * as Call from "./guest/Call.ts"
import * as CallDepth from "./guest/CallDepth.ts"
import * as ChildProcesses from "./guest/ChildProcesses.ts"
import * as Dormancy from "./guest/Dormancy.ts"
import * as FetchedResponse from "./guest/FetchedResponse.ts"
import * as Handler from "./guest/Handler.ts"
import * as HandlerDetection from "./guest/HandlerDetection.ts"
import { InstanceServer } from "./guest/InstanceServer.ts"
import * as LazyRequest from "./guest/LazyRequest.ts"
import * as LazyResponse from "./guest/LazyResponse.ts"
import * as ListenInterceptor from "./guest/ListenInterceptor.ts"
import * as LogCapture from "./guest/LogCapture.ts"
import * as Shutdown from "./guest/Shutdown.ts"
import * as Uncaught from "./guest/Uncaught.ts"
import * as Priority from "./host/Priority.ts"
import * as StackTraces from "./StackTraces.ts"

const OrphanMs = 1000
/** `ListenInterceptor` only pretends to open this port, so every instance can use it. */
const simulatedPort = "3000"

const data: Control.WorkerData = workerData
let bundlePath = ""

const post = (message: Control.FromWorker): void => parentPort?.postMessage(message)

/** Imports a bundle as an ES module, whatever its file extension. */
const importModule = (path: string): Promise<unknown> => {
  const bundle = pathToFileURL(path).href
  Module.registerHooks({
    load: (url, context, next) =>
      next(url, url === bundle && !url.endsWith(".ts") ? { ...context, format: "module" } : context)
  })
  return import(bundle)
}

/** Defines the CommonJS globals that bundled packages may use. Adding globals is slow, so it is done while the
 * worker is a spare. */
const defineModule = (): void => {
  const module = { exports: {} }
  let require: unknown
  const values = {
    __dirname: () => Path.dirname(bundlePath),
    __filename: () => bundlePath,
    exports: () => module.exports,
    module: () => module,
    require: () => require ??= Module.createRequire(bundlePath)
  }
  for (const [name, get] of Object.entries(values)) {
    const set = (value: unknown) =>
      Object.defineProperty(globalThis, name, { value, writable: true, configurable: true })
    Object.defineProperty(globalThis, name, { get, set, configurable: true })
  }
}

const load = async (head: Control.StartHead): Promise<Handler.Handler> => {
  Priority.lower(head.nice)
  Object.assign(process.env, { PORT: simulatedPort }, head.env)
  bundlePath = head.bundlePath
  StackTraces.follow(bundlePath)
  return HandlerDetection.find(await importModule(bundlePath), head)
}

const server = new InstanceServer({
  load,
  hasBackgroundWork: Call.hasBackgroundWork,
  isDormant: Dormancy.check,
  // This is a fallback. If the node dies, the host normally exits before this timer fires.
  onClose: () => setTimeout(() => process.exit(0), OrphanMs)
})

/** Threads do not receive signals, so the host sends a message instead. */
const simulateSigterm = (): void => {
  server.unref()
  Shutdown.exitUnlessHandled()
  process.emit("SIGTERM", "SIGTERM")
}

if (data.nice > 0) Priority.lower(data.nice)
StackTraces.install()
LogCapture.install((line) => post({ _tag: "Line", line }))
Uncaught.install({ failStart: server.failStart, retire: (cause) => post({ _tag: "Retired", cause }) })
AbortSignals.install()
LazyRequest.install()
LazyResponse.install()
CallDepth.install()
ChildProcesses.install((child) => post({ _tag: "Child", ...child }))
defineModule()
FetchedResponse.install()
await Handler.warm()
const nothing: Control.StartHead = { name: "", version: "", bundlePath: "", env: {}, memoryMb: 0, nice: 0 }
await HandlerDetection.find({ default: (request: Request) => request }, nothing)
ListenInterceptor.install()
Dormancy.install()
Shutdown.onFirstListener(() => {
  Dormancy.ruleOut()
  parentPort?.once("message", simulateSigterm)
  post({ _tag: "Graceful" })
})
await server.listen(data.path)
post({ _tag: "Ready", thread: Priority.currentThread() })
