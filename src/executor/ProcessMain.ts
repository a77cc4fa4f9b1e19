/** The entry point of a Node.js app in the process runtime.
 *
 * It runs the app as the main module and receives calls directly from the gateway, with no proxy in between. Unlike
 * a worker thread, it keeps the native `Request` and `Response` classes. Invariants: F2. */
import * as Fs from "node:fs"
import * as Module from "node:module"
import * as Path from "node:path"
import process from "node:process"
import { pathToFileURL } from "node:url"
import * as AbortSignals from "./AbortSignals.ts"
import * as Call from "./Call.ts"
import * as CallDepth from "./CallDepth.ts"
import * as ChildProcesses from "./ChildProcesses.ts"
import * as Control from "./Control.ts"
import * as FetchedResponse from "./FetchedResponse.ts"
import type { Handler } from "./Handler.ts"
import * as HandlerDetection from "./HandlerDetection.ts"
import { InstanceServer } from "./InstanceServer.ts"
import * as ListenInterceptor from "./ListenInterceptor.ts"
import * as LogCapture from "./LogCapture.ts"
import * as LaunchFile from "./process/LaunchFile.ts"
import * as ModuleHooks from "./process/ModuleHooks.ts"
import * as Ports from "./process/Ports.ts"
import * as ScheduledHandler from "./ScheduledHandler.ts"
import * as Shutdown from "./Shutdown.ts"
import * as StackTraces from "./StackTraces.ts"
import * as Uncaught from "./Uncaught.ts"

const { listenMs, path, port, root }: Control.ProcessData = JSON.parse(process.argv[2] ?? "")

/** How long a scheduled run waits for the exports of an app that is already listening. */
const exportsMs = 5000

/** Writes synchronously, so that the message arrives even if the app hangs or exits. This uses a plain pipe, because an
 * IPC channel would define `process.send`, and some apps behave differently when it exists. */
const post = (message: Control.FromWorker): void => {
  try {
    Fs.writeFileSync(Control.messageDescriptor, `${JSON.stringify(message)}\n`)
  } catch {
    // The supervisor has exited, so this process is about to be killed.
  }
}

/** Runs the main module and returns its exports. */
const runMain = async (entry: string): Promise<unknown> => {
  process.argv.splice(1, Infinity, entry)
  Module.runMain(entry)
  // Let `runMain` reach the module loader first, or the module would not be marked as the main one.
  await new Promise((resolve) => setImmediate(resolve))
  return import(pathToFileURL(entry).href)
}

const load = async (head: Control.StartHead): Promise<Handler> => {
  const launch = LaunchFile.read(root)
  const entry = Fs.realpathSync(Path.join(root, launch.entry ?? ""))
  Object.assign(process.env, { PORT: String(port) }, head.env)
  ModuleHooks.install(root, launch)
  const deadline = AbortSignal.timeout(listenMs)
  const about = { ...head, bundlePath: entry }
  const listening = ListenInterceptor.assign(port)
  const running = runMain(entry)
  const handler = await findHandler(await Promise.race([running, listening]), about, deadline)
  // A server can listen before its module has finished loading, and some modules never finish.
  const exports = Promise.race([running, new Promise((resolve) => setTimeout(resolve, exportsMs).unref())])
  return ScheduledHandler.route(exports.then(HandlerDetection.detectScheduled).catch(() => undefined), handler, about)
}

const findHandler = async (module: unknown, about: Control.StartHead, deadline: AbortSignal): Promise<Handler> => {
  const exported = ListenInterceptor.hasAssigned() ? undefined : await HandlerDetection.detect(module, about)
  if (exported !== undefined) {
    // Installing this loads the Fetch API, which slows startup. Servers that listen on PORT therefore skip it.
    AbortSignals.install()
    return exported
  }
  if (!ListenInterceptor.hasAssigned() && await HandlerDetection.detectScheduled(module) !== undefined) {
    return HandlerDetection.awaitServer(about)
  }
  // The port may also be opened by a child process, a native add-on or a raw TCP server.
  const found = new AbortController()
  const opened = Ports.waitUntilOpen(port, AbortSignal.any([deadline, found.signal]))
  const host = await Promise.race([ListenInterceptor.wait(listenMs), opened])
  found.abort()
  const handler = await HandlerDetection.detect(undefined, about)
  if (handler !== undefined) return handler
  if (host !== undefined) return (await import("./adapters/Proxy.ts")).make({ host, port })
  throw new HandlerDetection.NoHandler(
    `it did not listen on process.env.PORT within ${Math.round(listenMs / 1000)} s, and ${await HandlerDetection
      .explain(module)}`
  )
}

const server = new InstanceServer({
  load,
  hasBackgroundWork: Call.hasBackgroundWork,
  // Rendering a page takes several milliseconds. With the default `turnMs`, each batch would hold only one call, and
  // the gateway would be woken after every call.
  turnMs: 30,
  // Normally the supervisor stops this process. This is a fallback in case the supervisor was killed along with the
  // node.
  onClose: () => setTimeout(() => process.kill(-process.pid, "SIGKILL"), Control.ProcessGraceMs).unref()
})

StackTraces.install()
StackTraces.relativeTo(root)
LogCapture.install((line) => post({ _tag: "Line", line }), { hasPipes: true })
Uncaught.install({ failStart: server.failStart, retire: (cause) => post({ _tag: "Retired", cause }) })
CallDepth.install()
ChildProcesses.install((child) => post({ _tag: "Child", ...child }))
FetchedResponse.install()
ListenInterceptor.install()
Shutdown.onFirstListener(() =>
  process.prependOnceListener("SIGTERM", () => {
    server.unref()
    Shutdown.exitUnlessHandled()
  })
)
await server.listen(path)
post({ _tag: "Ready" })
