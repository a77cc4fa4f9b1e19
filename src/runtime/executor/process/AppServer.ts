/** Serves the gateway's connection from inside a Node.js app's own process, with no proxy in between. Unlike a worker
 * thread, the process keeps the native `Request` and `Response` classes.
 *
 * Invariants: F2 (a function has only a bounded effect on its node and on other functions). */
import process from "node:process"
import type { Launch } from "../../../contract/Launch.ts"
import * as Lifecycle from "../../../contract/Lifecycle.ts"
import * as RouterLink from "../../../contract/protocol/RouterLink.ts"
import type * as Control from "../channel/Control.ts"
import * as Bindings from "../guest/Bindings.ts"
import * as Call from "../guest/Call.ts"
import * as CallDepth from "../guest/CallDepth.ts"
import * as ChildProcesses from "../guest/ChildProcesses.ts"
import * as DetachedCall from "../guest/DetachedCall.ts"
import * as Disposal from "../guest/Disposal.ts"
import * as FetchedResponse from "../guest/FetchedResponse.ts"
import type { Handler } from "../guest/Handler.ts"
import * as HandlerDetection from "../guest/HandlerDetection.ts"
import { InstanceServer } from "../guest/InstanceServer.ts"
import * as ListenInterceptor from "../guest/ListenInterceptor.ts"
import * as LogCapture from "../guest/LogCapture.ts"
import * as ReleaseHandler from "../guest/ReleaseHandler.ts"
import * as ScheduledHandler from "../guest/ScheduledHandler.ts"
import * as Shutdown from "../guest/Shutdown.ts"
import * as Uncaught from "../guest/Uncaught.ts"
import * as WorkflowProof from "../guest/WorkflowProof.ts"
import * as StackTraces from "../StackTraces.ts"
import * as ServerChoice from "./ServerChoice.ts"

export interface Options extends Control.ProcessData {
  readonly launch: Launch
  /** The path of the main module. */
  readonly entry: string
  /** Runs the main module and returns its exports. */
  readonly run: (head: Control.StartHead) => Promise<unknown>
  /** Writes to the supervisor. */
  readonly write: (text: string) => void
}

/** How long a scheduled run waits for the exports of an app that is already listening. */
const exportsMs = 5000

const finishedOf = (server: InstanceServer) => (signal: AbortSignal): Promise<void> =>
  new Promise((resolve) => {
    const end = (): void => {
      process.off("beforeExit", end)
      server.ref()
      resolve()
    }
    Shutdown.unnoticed(() => process.on("beforeExit", end))
    signal.addEventListener("abort", end)
    server.unref()
  })

const load = async (options: Options, server: InstanceServer, head: Control.StartHead): Promise<Handler> => {
  const about = { ...head, bundlePath: options.entry }
  Disposal.open(head.name, { version: head.version, detach: DetachedCall.make(head) })
  Object.defineProperty(process, RouterLink.variables, { value: head.env, configurable: true })
  if (Bindings.areDeclared(head)) await Bindings.open(head)
  const running = options.run(head)
  const module = await (options.launch.imports === true ? running : Promise.race([running, ListenInterceptor.opened]))
  const handler = await ServerChoice.choose({ ...options, module, about, finished: finishedOf(server) })
  // A server can listen before its module has finished loading, and some modules never finish.
  const exports = Promise.race([running, new Promise((resolve) => setTimeout(resolve, exportsMs).unref())])
  const scheduled = exports.then(HandlerDetection.detectScheduled).catch(() => undefined)
  return ReleaseHandler.route(running, ScheduledHandler.route(scheduled, handler, about), about)
}

/** `ListenInterceptor` must already be installed. */
export const serve = async (options: Options): Promise<void> => {
  const post = (message: Control.FromWorker): void => options.write(`${JSON.stringify(message)}\n`)
  let loadedAt = Infinity
  const server: InstanceServer = new InstanceServer({
    load: (head) => load(options, server, head).finally(() => loadedAt = performance.now()),
    hasBackgroundWork: Call.hasBackgroundWork,
    // Rendering a page takes several milliseconds. With the default `turnMs`, each batch would hold only one call, and
    // the gateway would be woken after every call.
    turnMs: 30,
    // Normally the supervisor stops the process group. This is a fallback in case the supervisor was killed along with
    // the node.
    onClose: () => setTimeout(() => process.kill(0, "SIGKILL"), options.graceMs).unref()
  })
  StackTraces.install()
  StackTraces.relativeTo(options.root)
  LogCapture.install((line) => post({ _tag: "Line", line }), { hasPipes: true })
  Uncaught.install({
    failStart: server.failStart,
    retire: (cause) => post({ _tag: "Retired", cause }),
    // Under npm, a rejected database connection ends the process. It must not go unnoticed during a deploy.
    isRejectionFatal: () => options.launch.script !== undefined && performance.now() - loadedAt < Lifecycle.stableMs
  })
  CallDepth.install()
  WorkflowProof.install()
  Disposal.install()
  ChildProcesses.install((child) => post({ _tag: "Child", ...child }))
  FetchedResponse.install()
  Shutdown.onFirstListener(() =>
    process.prependOnceListener("SIGTERM", () => {
      server.unref()
      Shutdown.exitUnlessHandled()
    })
  )
  await server.listen(options.path)
  post({ _tag: "Ready" })
}
