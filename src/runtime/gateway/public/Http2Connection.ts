/** Serves one HTTP/2 connection.
 *
 * Once a stream is reset, it no longer counts toward the concurrency limit. A client could therefore start any number
 * of calls by opening streams and resetting them (CVE-2023-44487). To prevent this, resets are rate-limited per
 * connection.
 *
 * Invariants: F1 (every accepted call ends exactly once), F3 (a graceful shutdown drops no call), M5 (queues and timers
 * are bounded). */
import * as Http2 from "node:http2"
import type * as Tls from "node:tls"
import { NodeHttp } from "../../../os/net/NodeHttp.ts"
import * as Caller from "../http/Caller.ts"
import type { Client, ConnectionLimit } from "../http/ConnectionLimit.ts"
import { type ClientConnection, Exchange, type Ingress, type ResponseSink, type State } from "../http/Exchange.ts"
import * as Headers from "../http/Headers.ts"
import * as HttpServer from "../http/HttpServer.ts"
import type { GatewayMetrics } from "../metrics/GatewayMetrics.ts"
import type { RequestLog } from "../metrics/RequestLog.ts"
import { Http2Request, Http2Response } from "./Http2Stream.ts"

export interface Options {
  readonly ingress: Ingress
  readonly connectionLimit: ConnectionLimit
  readonly metrics: GatewayMetrics
  readonly requests: Pick<RequestLog, "watch">
  readonly state: State
  readonly newCallId: () => string
}

const maxStreams = 128
/** The number of resets allowed in a burst. It lets a browser cancel a full set of streams several times in a row. */
export const resetBurst = 4 * maxStreams
const resetsPerSecond = 50
/** How long the client has to read the final frames before its socket is destroyed. */
const closeMs = 1000

/** A larger header list resets the stream, which browsers report as a network error. Up to this size, it gets a 431. */
const maxHeaderListSize = 4 * NodeHttp.maxHeaderSize

const sessionOptions = {
  settings: { maxConcurrentStreams: maxStreams, maxHeaderListSize, initialWindowSize: 1 << 18 },
  // Browsers send each cookie as a separate field.
  maxHeaderListPairs: 512,
  // In megabytes. Queued response bodies count too, and new streams are refused above the limit.
  maxSessionMemory: 64
} satisfies Http2.ServerOptions
const connectionWindow = 1 << 20

const methods = new Set(NodeHttp.METHODS.filter((method) => method !== "CONNECT"))

const sizeOf = (fields: Http2.IncomingHttpHeaders): number => {
  let size = 0
  for (const name in fields) size += name.length + String(fields[name]).length
  return size
}

const ignore = (): void => {}

export class Http2Connection implements Client, ClientConnection {
  readonly peer: string
  readonly ingress: Ingress
  /** Streams are independent, so no response has to close the connection. */
  readonly last = undefined
  readonly broken = false
  surplus = false
  readonly #options: Options
  readonly #socket: Tls.TLSSocket
  readonly #session: Http2.ServerHttp2Session
  #streams = 0
  #idleSince = Infinity
  #resetsLeft = resetBurst
  #refilledAt = performance.now()

  constructor(socket: Tls.TLSSocket, options: Options) {
    this.peer = Caller.addressOf(socket.remoteAddress ?? "")
    this.ingress = options.ingress
    this.#options = options
    this.#socket = socket
    const session = this.#session = Http2.performServerHandshake(socket, sessionOptions)
    session.on("error", ignore)
    session.on("connect", () => session.destroyed || session.setLocalWindowSize(connectionWindow))
    session.on("stream", (stream, headers) => this.#accept(stream, headers))
    socket.once("close", () => options.connectionLimit.remove(this))
    options.connectionLimit.add(this)
  }

  idleSince(now: number): number {
    if (this.#streams > 0) return Infinity
    return this.#idleSince = Math.min(this.#idleSince, now)
  }

  /** Sends GOAWAY, which tells the client that requests still in transit are safe to retry. */
  close(code: number = Http2.constants.NGHTTP2_NO_ERROR): void {
    if (!this.#session.destroyed) this.#session.goaway(code)
    this.#session.destroy()
    setTimeout(() => this.#socket.destroy(), closeMs).unref()
  }

  add(): void {}

  /** Called when a stream closes. */
  forget(response: ResponseSink): void {
    this.#streams--
    if (!response.writableFinished) this.#countReset()
  }

  /** `Http2Response` discards unread request bodies itself. */
  leave(): boolean {
    return false
  }

  #accept(stream: Http2.ServerHttp2Stream, fields: Http2.IncomingHttpHeaders): void {
    const { newCallId, state } = this.#options
    stream.on("error", ignore)
    if (stream.closed || stream.destroyed) return this.#countReset()
    this.#streams++
    this.#idleSince = Infinity
    const request = new Http2Request(stream, fields, this.#socket)
    const sent = request.headers["x-call-id"]
    const exchange = new Exchange<ResponseSink>({
      connection: this,
      request,
      response: new Http2Response(stream, request, this.#beforeHead),
      callId: Headers.callId(typeof sent === "string" ? sent : undefined) ?? newCallId(),
      state,
      keepAlive: ""
    })
    if (this.surplus) exchange.error("no-capacity", { message: "the node has reached its connection limit" })
    else if (sizeOf(fields) > NodeHttp.maxHeaderSize) {
      this.#options.requests.watch(exchange)
      exchange.error("headers-too-large", { message: `the request headers exceed ${NodeHttp.maxHeaderSize} bytes` })
    } else if (!methods.has(request.method)) exchange.error("method-not-allowed", {}, ["Allow", HttpServer.methods])
    else if (/[^!-~]/.test(request.url)) {
      exchange.error("bad-request", { message: "the URL contains characters that must be percent-encoded" })
    } else this.ingress.accept(exchange)
  }

  /** Sends GOAWAY ahead of a response, so that the client's next request already uses a new connection. */
  readonly #beforeHead = (): void => {
    if (this.#options.state.draining || this.surplus) this.#session.close()
  }

  #countReset(): void {
    if (this.#session.destroyed) return
    const now = performance.now()
    this.#resetsLeft = Math.min(resetBurst, this.#resetsLeft + (now - this.#refilledAt) * resetsPerSecond / 1000) - 1
    this.#refilledAt = now
    if (this.#resetsLeft >= 0) return
    this.#options.metrics.reject("http2-resets")
    this.close(Http2.constants.NGHTTP2_ENHANCE_YOUR_CALM)
  }
}
