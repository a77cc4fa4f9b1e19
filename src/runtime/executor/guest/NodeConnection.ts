/** An instance's end of its connection to the gateway. It starts calls in batches, and reports the load. */
import * as Net from "node:net"
import { readInto } from "../../../os/net/SocketRead.ts"
import * as TickShape from "../../../os/v8/TickShape.ts"
import * as Frame from "../../mux/Frame.ts"
import * as Mux from "../../mux/Mux.ts"
import * as Control from "../channel/Control.ts"
import * as Requests from "../channel/Requests.ts"
import { WriteBuffer } from "../channel/WriteBuffer.ts"
import { CallBatcher } from "./CallBatcher.ts"
import { LoadMeter } from "./LoadMeter.ts"

export interface Options {
  readonly onCall: (stream: Mux.MuxStream, head: string) => void
  /** Receives every other stream. See `Requests`. */
  readonly onRequest: (stream: Mux.MuxStream, head: string) => void
  /** Called when the gateway disconnects or violates the protocol. */
  readonly onClose: () => void
  /** How long a batch of calls may occupy the event loop. See `CallBatcher`. */
  readonly turnMs?: number | undefined
  /** Wraps the scheduling of writes. */
  readonly schedule?: (onPending: (isWhole: boolean) => void) => (isWhole: boolean) => void
}

const decode = (bytes: Uint8Array): string => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("utf8")

/** Compiles the accounting of a call, which would otherwise take a fifth of the first one. */
const warm = (): void => {
  const meter = new LoadMeter()
  new CallBatcher((started) => meter.report(started, true)).add(() => meter.resume())
}

export class NodeConnection {
  readonly #options: Options
  // If the node dies, `allowHalfOpen` postpones socket cleanup, which leaves more CPU time for the failover.
  readonly #server = Net.createServer({ allowHalfOpen: true }, (socket) => this.#serve(socket))
  readonly #batcher: CallBatcher
  #meter: LoadMeter | undefined
  socket: Net.Socket | undefined
  mux: Mux.Mux | undefined

  constructor(options: Options) {
    this.#options = options
    this.#batcher = new CallBatcher((started, queued) => this.#afterBatch(started, queued), options.turnMs)
    TickShape.retain()
    warm()
  }

  /** Accepts a single connection on a Unix socket. */
  listen(path: string): Promise<void> {
    return new Promise((resolve, reject) => this.#server.on("error", reject).listen(path, resolve))
  }

  /** Queues the start of a call. The load reports count each one. */
  enqueue(start: () => void): void {
    this.#meter ??= new LoadMeter()
    this.#meter.resume()
    this.#batcher.add(start)
  }

  #afterBatch(started: number, queued: number): void {
    const { mux } = this
    if (mux === undefined) return
    // A response tells the gateway that a call has started. If a call has started but not finished, the gateway may
    // not know yet, so force a load report.
    const report = this.#meter?.report(started, mux.inflight > queued)
    if (report !== undefined) mux.send(Frame.Load, 0, report)
    mux.flush()
  }

  #serve(socket: Net.Socket): void {
    this.#server.close() // unlinks the socket file
    const { onCall, onClose, onRequest, schedule } = this.#options
    const outgoing = new WriteBuffer(socket, () => mux)
    const mux: Mux.Mux = new Mux.Mux({
      role: "server",
      maxStreams: Control.MaxStreams,
      onOpen: (stream, bytes) => {
        const head = decode(bytes)
        if (Requests.isCall(head)) onCall(stream, head)
        else onRequest(stream, head)
      },
      write: outgoing.write,
      onBroken: () => socket.destroy(),
      onPending: schedule?.(outgoing.onPending) ?? outgoing.onPending
    })
    this.socket = socket
    this.mux = mux
    // Payloads are views of the read buffer, so `RequestBody` copies what it keeps.
    const receive = (chunk: Buffer): void => mux.receive(chunk)
    readInto(socket.on("data", receive), Buffer.allocUnsafeSlow(Mux.Window), receive)
    socket.on("error", () => {})
    socket.on("end", onClose)
    socket.on("close", onClose)
  }
}
