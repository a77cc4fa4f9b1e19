/** Prepares a thread to run one handler, and serves it. `WorkerMain` and `SandboxMain` connect it to the node.
 *
 * To boot quickly, it does not import Effect.
 *
 * Invariants: F2 (a function has only a bounded effect on its node and on other functions). */
import * as Module from "node:module"
import * as Path from "node:path"
import process from "node:process"
import { pathToFileURL } from "node:url"
import * as Control from "../channel/Control.ts"
import * as Priority from "../host/Priority.ts"
import * as StackTraces from "../StackTraces.ts"
import * as AbortSignals from "./AbortSignals.ts"
import * as Bindings from "./Bindings.ts"
import * as Call from "./Call.ts"
import * as CallDepth from "./CallDepth.ts"
import * as CompiledCode from "./CompiledCode.ts"
import * as DetachedCall from "./DetachedCall.ts"
import * as Disposal from "./Disposal.ts"
import * as Dormancy from "./Dormancy.ts"
import * as FetchClasses from "./FetchClasses.ts"
import * as FetchedResponse from "./FetchedResponse.ts"
import * as Handler from "./Handler.ts"
import * as HandlerDetection from "./HandlerDetection.ts"
import { InstanceServer } from "./InstanceServer.ts"
import * as LazyRequest from "./LazyRequest.ts"
import * as LazyResponse from "./LazyResponse.ts"
import * as ListenInterceptor from "./ListenInterceptor.ts"
import * as LocalDomains from "./LocalDomains.ts"
import * as LogCapture from "./LogCapture.ts"
import { RequestBody } from "./RequestBody.ts"
import * as Shutdown from "./Shutdown.ts"
import * as Uncaught from "./Uncaught.ts"
import * as WorkflowProof from "./WorkflowProof.ts"

export interface Options extends Control.Boot {
  /** The Unix socket to listen on. */
  readonly path: string
  readonly post: (message: Control.FromWorker) => void
  /** Called when the function first listens for a shutdown event, with a function that delivers SIGTERM to it. */
  readonly onGraceful: (terminate: () => void) => void
  /** Called with the bundle's source before it runs. */
  readonly onSource?: (source: Buffer) => void
  /** The event loop's handles before the function loads. See `Dormancy`. */
  readonly ownHandles: Dormancy.Handles
}

export const orphanMs = 1000

let bundlePath = ""

export const environmentOf = ({ env }: Control.StartHead): Control.StartHead["env"] => ({
  PORT: ListenInterceptor.simulatedPort,
  ...env
})

/** Imports a bundle as an ES module, whatever its file extension. */
const importModule = (path: string, onSource: Options["onSource"]): Promise<unknown> => {
  const bundle = pathToFileURL(path).href
  Module.registerHooks({
    load: (url, context, next) => {
      if (url !== bundle) return next(url, context)
      const loaded = next(url, url.endsWith(".ts") ? context : { ...context, format: "module" })
      if (!Buffer.isBuffer(loaded.source)) return loaded
      FetchClasses.prepareFor(loaded.source)
      onSource?.(loaded.source)
      return loaded
    }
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

/** Adapts the thread's globals to running handlers. */
export const install = ({ isDev, nice }: Control.Boot, sink: LogCapture.Sink): void => {
  if (nice > 0) Priority.lower(nice)
  process.execArgv = [] // A child process must not inherit the host's flags.
  FetchClasses.hideInternals()
  StackTraces.install()
  LogCapture.install(sink)
  FetchClasses.onLoad(({ Request }) => AbortSignals.install(Request.prototype))
  LazyRequest.install()
  LazyResponse.install()
  CallDepth.install()
  WorkflowProof.install()
  if (isDev === true) LocalDomains.install()
  Disposal.install()
  FetchedResponse.install()
}

/** Resolves once the worker is ready for a function. */
export const start = async (options: Options): Promise<void> => {
  const { isWarm, onGraceful, onSource, ownHandles, path, post } = options
  const server = new InstanceServer({
    load: async (head, stream) => {
      Priority.lower(head.nice)
      Object.assign(process.env, environmentOf(head))
      bundlePath = head.bundlePath
      StackTraces.follow(bundlePath)
      const cached = head.isCached === true ? await new RequestBody(stream).readAll() : undefined
      Disposal.open(head.name, { version: head.version, detach: DetachedCall.make(head) })
      if (Bindings.areDeclared(head)) await Bindings.open(head)
      const finish = cached && CompiledCode.use(Control.scratchOf(path), Buffer.from(cached.buffer))
      const module = await importModule(bundlePath, onSource)
      const compiled = finish?.()
      if (compiled !== undefined) stream.write(compiled)
      return HandlerDetection.find(module, head)
    },
    hasBackgroundWork: Call.hasBackgroundWork,
    isDormant: () => Dormancy.check(ownHandles),
    // This is a fallback. If the node dies, the host normally exits before this timer fires.
    onClose: () => setTimeout(() => process.exit(0), orphanMs)
  })
  install(options, (line) => post({ _tag: "Line", line }))
  Uncaught.install({ failStart: server.failStart, retire: (cause) => post({ _tag: "Retired", cause }) })
  defineModule()
  // A first call would otherwise take twice as long, which adds up when many idle functions are called at once.
  await (isWarm ? warm() : Handler.warm())
  ListenInterceptor.install()
  Dormancy.install()
  Shutdown.onFirstListener(Dormancy.ruleOut, Shutdown.isActive)
  Shutdown.onFirstListener(() => {
    onGraceful(() => {
      server.unref()
      Shutdown.exitUnlessHandled()
      process.emit("SIGTERM", "SIGTERM")
    })
    post({ _tag: "Graceful" })
  })
  await server.listen(path)
  post({ _tag: "Ready", thread: Priority.currentThread() })
}

/** Loads and compiles the code that a first call is likely to need. */
export const warm = async (): Promise<void> => {
  FetchClasses.load()
  await Handler.warm()
  const nothing: Control.StartHead = { name: "", version: "", bundlePath: "", env: {}, memoryMb: 0, nice: 0 }
  await HandlerDetection.find({ default: (request: Request) => request }, nothing)
}
