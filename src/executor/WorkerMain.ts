/** Entry of a worker thread: a spare that becomes the instance of one function.
 *
 * Boundary: it owns one socket to the agent, on which the first stream says what to become and every later one is a
 * call; `Invocation` runs calls. It is small and without Effect, because spares are made while others work, and it
 * warms what a first call would wait for. User code in here can break only this thread.
 * Invariants: F2. */
import * as Module from "node:module"
import * as Net from "node:net"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { pathToFileURL } from "node:url"
import { parentPort, workerData } from "node:worker_threads"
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
import * as LogCapture from "./LogCapture.ts"
import * as StackTraces from "./StackTraces.ts"
import * as Uncaught from "./Uncaught.ts"
import { WriteBuffer } from "./WriteBuffer.ts"

const OrphanMs = 1000

const decode = (bytes: Uint8Array): string => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("utf8")

const data: Control.WorkerData = workerData
let handler: Handler.Handler | undefined
let bundlePath = ""
/** The stream of the start, until it has ended. */
let starting: Mux.MuxStream | undefined

const post = (message: Control.FromWorker): void => parentPort?.postMessage(message)

/** Bundles are ECMAScript modules whatever their file is called. */
const importModule = (path: string): Promise<unknown> => {
  const bundle = pathToFileURL(path).href
  Module.registerHooks({
    load: (url, context, next) =>
      next(url, url === bundle && !url.endsWith(".ts") ? { ...context, format: "module" } : context)
  })
  return import(bundle)
}

/** What code written for CommonJS expects to find beside it; packages that were bundled into a module still use it. Defined
 * before there is a bundle, because to add them to the global object takes longer than anything else of a start. */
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

/** A start that has failed keeps its first reason. */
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
    // A promise that was rejected meanwhile is reported before the next turn of the loop, and ends the start.
    await new Promise((resolve) => setImmediate(resolve))
    if (stream.finished) return
    handler = found
    stream.end()
    flush()
  } catch (error) {
    failStart(error)
  }
}

/** On Linux this is the priority of this thread alone. */
const lowerPriority = (nice: number): void => {
  try {
    Os.setPriority(0, nice)
  } catch {
    // Not allowed here: run at the priority of the host.
  }
}

const serve = (socket: Net.Socket): void => {
  const outgoing = new WriteBuffer(socket, () => mux)
  const turns = new CallBatcher.CallBatcher(() => mux.flush())
  const onOpen = (stream: Mux.MuxStream, head: Uint8Array): void => {
    const text = decode(head)
    if (text === Control.isIdle) return stream.end(Buffer.from(Call.isWorking() ? "" : Control.idle))
    if (handler !== undefined) return Handler.call(handler, stream, CallText.decode(text), turns)
    if (starting !== undefined) return stream.error("not-ready", "the instance is not started")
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
  // Without an agent there is nobody to work for; the host ends first when the whole node is gone.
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
// One connection, then the path is gone: closing the server unlinks it. When the node dies its socket stays half open until this
// process ends as well: to close it is work in the moments in which others take over.
const server = Net.createServer({ allowHalfOpen: true }, (socket) => {
  server.close()
  serve(socket)
})
server.listen(data.path, () => post({ _tag: "Ready" }))
