/** The instance's end of its connection to the gateway, shared by both runtimes.
 *
 * The first stream loads the function, and later streams carry calls. Invariants: F1. */
import * as Net from "node:net"
import { readInto } from "../../../library/os/SocketRead.ts"
import * as TickShape from "../../../library/os/TickShape.ts"
import * as Frame from "../../../platform/functions/protocol/Frame.ts"
import * as Mux from "../../../platform/functions/protocol/Mux.ts"
import * as CallText from "../channel/CallText.ts"
import * as Control from "../channel/Control.ts"
import { WriteBuffer } from "../channel/WriteBuffer.ts"
import * as StackTraces from "../StackTraces.ts"
import * as CallBatcher from "./CallBatcher.ts"
import * as Handler from "./Handler.ts"
import * as HandlerDetection from "./HandlerDetection.ts"
import { LoadMeter } from "./LoadMeter.ts"

export interface Options {
  /** `stream` carries the compiled code, if `head.isCached` is set. */
  readonly load: (head: Control.StartHead, stream: Mux.MuxStream) => Promise<Handler.Handler>
  readonly hasBackgroundWork: () => boolean
  /** Whether nothing but a call can wake the function. Default: false. */
  readonly isDormant?: () => boolean
  /** How long a batch of calls may occupy the event loop. See `CallBatcher`. */
  readonly turnMs?: number
  /** Called when the gateway disconnects or violates the protocol. */
  readonly onClose: () => void
}

const decode = (bytes: Uint8Array): string => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("utf8")

/** Returns a hint for code that uses the `Deno` or `Bun` global. Shoal does not shim these globals, because libraries
 * use them to detect the runtime. */
const hintFor = (error: unknown): string =>
  error instanceof ReferenceError && /^(?:Deno|Bun) is not defined/.test(error.message)
    ? "\nFunctions run on Node.js. Replace the call to serve() with `export default { fetch: handler }`, " +
      "or set \"command\" in function.json to run Deno or Bun."
    : ""

export class InstanceServer {
  readonly #options: Options
  // If the node dies, `allowHalfOpen` postpones socket cleanup, which leaves more CPU time for the failover.
  readonly #server = Net.createServer({ allowHalfOpen: true }, (socket) => this.#serve(socket))
  #socket: Net.Socket | undefined
  #mux: Mux.Mux | undefined
  #handler: Handler.Handler | undefined
  #starting: Mux.MuxStream | undefined

  constructor(options: Options) {
    this.#options = options
    TickShape.retain()
  }

  /** Accepts a single connection on a Unix socket. */
  listen(path: string): Promise<void> {
    return new Promise((resolve, reject) => this.#server.on("error", reject).listen(path, resolve))
  }

  /** Stops the connection from keeping the event loop alive. */
  unref(): void {
    this.#socket?.unref()
  }

  ref(): void {
    this.#socket?.ref()
  }

  /** Reports a startup failure. Returns false if the function has already loaded. */
  readonly failStart = (error: unknown): boolean => {
    const reason = error instanceof HandlerDetection.NoHandler ? "no-handler" : "import-failed"
    const code = error instanceof HandlerDetection.Finished ? "finished" : reason
    this.#starting?.error(code, StackTraces.describe(error) + hintFor(error))
    return this.#handler === undefined
  }

  async #start(stream: Mux.MuxStream, head: Control.StartHead): Promise<void> {
    this.#starting = stream
    try {
      const handler = await this.#options.load(head, stream)
      // Wait one event loop turn, so that an unhandled rejection during loading is reported as a startup failure.
      await new Promise((resolve) => setImmediate(resolve))
      if (stream.finished) return
      this.#handler = handler
      stream.end()
      this.#mux?.flush()
    } catch (error) {
      this.failStart(error)
    }
  }

  #serve(socket: Net.Socket): void {
    this.#server.close() // unlinks the socket file
    const { hasBackgroundWork, isDormant, onClose, turnMs } = this.#options
    const outgoing = new WriteBuffer(socket, () => mux)
    let meter: LoadMeter | undefined
    const batcher = new CallBatcher.CallBatcher((started, queued) => {
      // A response tells the gateway that a call has started. If a call has started but not finished, the gateway may
      // not know yet, so force a load report.
      const report = meter?.report(started, mux.inflight > queued)
      if (report !== undefined) mux.send(Frame.Load, 0, report)
      mux.flush()
    }, turnMs)
    const onOpen = (stream: Mux.MuxStream, head: Uint8Array): void => {
      const text = decode(head)
      if (text === Control.isIdle) return stream.end(Buffer.from(hasBackgroundWork() ? "" : Control.idle))
      if (text === Control.isDormant) {
        return stream.end(Buffer.from(!hasBackgroundWork() && isDormant?.() === true ? Control.idle : ""))
      }
      if (this.#handler !== undefined) {
        meter ??= new LoadMeter()
        meter.resume()
        return Handler.call(this.#handler, stream, CallText.decode(text), batcher)
      }
      if (this.#starting !== undefined) return stream.error("not-ready", "the instance has not started yet")
      void this.#start(stream, JSON.parse(text))
    }
    const mux: Mux.Mux = new Mux.Mux({
      role: "server",
      maxStreams: Control.MaxStreams,
      onOpen,
      write: outgoing.write,
      onBroken: () => socket.destroy(),
      onPending: outgoing.onPending
    })
    this.#socket = socket
    this.#mux = mux
    // Payloads are views of the read buffer, so `RequestBody` copies what it keeps.
    const receive = (chunk: Buffer): void => mux.receive(chunk)
    readInto(socket.on("data", receive), Buffer.allocUnsafeSlow(Mux.Window), receive)
    socket.on("error", () => {})
    socket.on("end", onClose)
    socket.on("close", onClose)
  }
}
