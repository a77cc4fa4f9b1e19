/** A client's WebSocket. It is an ordinary call until the function responds with status 101. From then on, the request
 * and response bodies carry the connection's raw bytes.
 *
 * Invariants: M5 (each direction buffers at most one flow control window). */
import type * as Net from "node:net"
import * as HeaderBlock from "../../../contract/protocol/HeaderBlock.ts"
import { Body } from "../dispatch/Body.ts"
import type * as CallError from "../dispatch/CallError.ts"
import type * as Hop from "../forward/Hop.ts"
import { Response } from "./Exchange.ts"
import { HttpCall, type Options } from "./HttpCall.ts"
import type * as ResponseHeadCache from "./ResponseHeadCache.ts"
import * as ServedBy from "./ServedBy.ts"
import { restartFrame, WebSocketFrames } from "./WebSocketFrames.ts"

/** How long a client has to read the remaining data and disconnect after the function closes the connection. */
const lingerMs = 30_000

const linger = (socket: Net.Socket): Net.Socket => {
  const timer = setTimeout(() => socket.destroy(), lingerMs).unref()
  return socket.once("close", () => clearTimeout(timer)).resume()
}

export class WebSocketCall extends HttpCall {
  readonly #exchange: Options["exchange"]
  /** Set once the function has accepted the handshake. */
  #socket: Net.Socket | undefined
  /** A Worker cannot close its own WebSockets before a restart, because it gets no signal. */
  #frames: WebSocketFrames | undefined

  constructor(options: Options) {
    super(options)
    this.#exchange = options.exchange
    options.info.headers += HeaderBlock.line("connection", "Upgrade") + HeaderBlock.line("upgrade", "websocket")
  }

  override get status(): number | undefined {
    return this.#socket === undefined ? super.status : 101
  }

  protected override take(head: ResponseHeadCache.Head | undefined, execution: Hop.ExecutionInfo | undefined): boolean {
    if (head?.status !== 101 || execution === undefined) return super.take(head, execution)
    const response = this.#exchange.response.parts()
    if (!(response instanceof Response) || this.upstream === undefined) return false
    const fields = [...head.fields, "Connection", "Upgrade", "Upgrade", "websocket", "X-Call-Id", this.info.callId]
    ServedBy.append(fields, execution.node, this.pool.manifest)
    try {
      response.writeHead(101, fields).flushHeaders()
    } catch {
      return false
    }
    if (this.pool.manifest.options?.workerd !== undefined) this.#frames = new WebSocketFrames()
    // Read only after the function accepts the handshake. If it refused, it could parse early data as another request.
    const socket = this.#socket = this.#exchange.request.socket
    const body = this.body = new Body(
      { took: () => {}, pause: () => void socket.pause(), resume: () => void socket.resume() },
      { limit: Infinity, announced: undefined }
    )
    body.attach(this.upstream)
    socket.on("data", (chunk: Uint8Array) => this.done || body.push(chunk))
    socket.on("drain", () => this.drained())
    if (socket.readableEnded) body.end()
    else socket.on("end", () => body.end()).resume()
    return true
  }

  protected override data(chunk: Uint8Array): boolean {
    const socket = this.#socket
    if (socket === undefined) return super.data(chunk)
    this.#frames?.push(chunk)
    // Copy the chunk if it will be queued, because it is a view that keeps a much larger read buffer alive.
    return socket.write(socket.writableLength > 0 ? new Uint8Array(chunk) : chunk)
  }

  override finish(trailer: Uint8Array): void {
    const socket = this.#socket
    if (socket === undefined) return super.finish(trailer)
    linger(socket).end()
  }

  override fail(reason: CallError.Reason, detail: CallError.Detail): void {
    // A forwarded call loses its peer when that drains.
    const isRestart = reason === "draining" || reason === "peer-lost"
    if (this.#socket === undefined) super.fail(reason, detail)
    else if (isRestart && this.#frames?.canClose === true) linger(this.#socket).end(restartFrame)
    else this.#socket.destroy()
  }
}
