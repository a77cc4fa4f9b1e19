/** The entry point of a worker thread, which boots as a spare and then runs one function.
 *
 * The first stream on the worker's socket loads the function, and later streams carry calls. To boot quickly, the
 * worker does not import Effect. Invariants: F2. */
import * as Module from "node:module"
import * as Net from "node:net"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { pathToFileURL } from "node:url"
import { parentPort, workerData } from "node:worker_threads"
import * as Frame from "../functions/protocol/Frame.ts"
import * as Mux from "../functions/protocol/Mux.ts"
import * as IdleHeap from "../os/IdleHeap.ts"
import * as AbortSignals from "./AbortSignals.ts"
import * as Call from "./Call.ts"
import * as CallBatcher from "./CallBatcher.ts"
import * as CallDepth from "./CallDepth.ts"
import * as CallText from "./CallText.ts"
import * as ChildProcesses from "./ChildProcesses.ts"
import * as Control from "./Control.ts"
import * as FetchedResponse from "./FetchedResponse.ts"
import * as Handler from "./Handler.ts"
import * as HandlerDetection from "./HandlerDetection.ts"
import * as LazyRequest from "./LazyRequest.ts"
import * as LazyResponse from "./LazyResponse.ts"
import * as ListenInterceptor from "./ListenInterceptor.ts"
import { LoadMeter } from "./LoadMeter.ts"
import * as LogCapture from "./LogCapture.ts"
import * as StackTraces from "./StackTraces.ts"
import * as Uncaught from "./Uncaught.ts"
import { WriteBuffer } from "./WriteBuffer.ts"

const OrphanMs = 1000

const decode = (bytes: Uint8Array): string => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("utf8")

const data: Control.WorkerData = workerData
let handler: Handler.Handler | undefined
let bundlePath = ""
let starting: Mux.MuxStream | undefined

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

const failStart = (error: unknown): boolean => {
  starting?.error(
    error instanceof HandlerDetection.NoHandler ? "no-handler" : "import-failed",
    StackTraces.describe(error)
  )
  return handler === undefined
}

const start = async (stream: Mux.MuxStream, head: Control.StartHead, flush: () => void): Promise<void> => {
  try {
    lowerPriority(head.nice)
    Object.assign(process.env, head.env)
    bundlePath = head.bundlePath
    StackTraces.follow(bundlePath)
    const module = await importModule(bundlePath)
    const found = await HandlerDetection.find(module, head)
    // Wait one event loop turn, so that an unhandled rejection during loading is reported as a startup failure.
    await new Promise((resolve) => setImmediate(resolve))
    if (stream.finished) return
    handler = found
    stream.end()
    flush()
  } catch (error) {
    failStart(error)
  }
}

/** On Linux, this only affects the current thread. */
const lowerPriority = (nice: number): void => {
  try {
    Os.setPriority(0, nice)
  } catch {
    // If changing the priority is not permitted, keep the host's priority.
  }
}

const serve = (socket: Net.Socket): void => {
  const outgoing = new WriteBuffer(socket, () => mux)
  let meter: LoadMeter | undefined
  const batcher = new CallBatcher.CallBatcher((started, queued) => {
    // The gateway knows that a call has started once it gets the response. Force a report if any started call has not
    // finished yet.
    const report = meter?.report(started, mux.inflight > queued)
    if (report !== undefined) mux.send(Frame.Load, 0, report)
    mux.flush()
  })
  const onOpen = (stream: Mux.MuxStream, head: Uint8Array): void => {
    const text = decode(head)
    if (text === Control.isIdle) return stream.end(Buffer.from(Call.hasBackgroundWork() ? "" : Control.idle))
    if (handler !== undefined) {
      meter ??= new LoadMeter()
      if (mux.inflight === 1) meter.resume()
      return Handler.call(handler, stream, CallText.decode(text), batcher)
    }
    if (starting !== undefined) return stream.error("not-ready", "the instance has not started yet")
    starting = stream
    void start(stream, JSON.parse(text), () => mux.flush())
  }
  const mux: Mux.Mux = new Mux.Mux({
    role: "server",
    maxStreams: 4096,
    onOpen,
    write: outgoing.write,
    onBroken: () => process.exit(70),
    onPending: outgoing.onPending
  })
  // Exit once the node disconnects. If the node died, the host normally exits first.
  const orphaned = () => setTimeout(() => process.exit(0), OrphanMs)
  socket.on("data", (chunk) => typeof chunk === "string" ? undefined : mux.receive(chunk))
  socket.on("error", () => {})
  socket.on("end", orphaned)
  socket.on("close", orphaned)
}

if (data.nice > 0) lowerPriority(data.nice)
StackTraces.install()
LogCapture.install((line) => post({ _tag: "Line", line }))
Uncaught.install({ failStart, retire: (cause) => post({ _tag: "Retired", cause }) })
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
IdleHeap.shrink()
// Accept one connection, then close the server to unlink the socket. If the node dies, `allowHalfOpen` postpones socket
// cleanup so that it does not compete for CPU with a failover.
const server = Net.createServer({ allowHalfOpen: true }, (socket) => {
  server.close()
  serve(socket)
})
server.listen(data.path, () => post({ _tag: "Ready" }))
