/** Handles malformed requests, unread bodies and half-closes on a client connection.
 *
 * Closing a socket while the client is still sending causes a reset, which can discard the response. To avoid that,
 * we close our side first and drain a bounded amount of input (RFC 9112 9.6).
 *
 * Invariants: F1 (every accepted call ends exactly once), M5 (every open connection has either a response in progress
 * or a timeout). */
import type * as Net from "node:net"
import type * as Copy from "../../../contract/protocol/Copy.ts"
import { NodeHttp } from "../../../os/net/NodeHttp.ts"
import * as CallError from "../dispatch/CallError.ts"
import * as Caller from "./Caller.ts"
import type { ClientConnection, Exchange, Ingress, ResponseSink } from "./Exchange.ts"

/** Size and time limits for discarding an unread request body so that the connection can be reused. */
export const restBytes = 1024 * 1024
const restMs = 30_000
/** Limits on draining input after our side has closed: total size, total time and idle time. */
const lingerBytes = 64 * 1024 * 1024
const lingerMs = 30_000
const pauseMs = 5000
const pollMs = 1000
/** How long a client on a public listener has to read a completed response. */
export const unreadMs = 60_000

/** Delays between probes of a half-closed client. */
const probeDelaysMs = [100, 150, 750, 4000, 15_000, 60_000] as const
/** A half-closed HTTP/1.0 connection is closed after this long. It cannot be probed, because HTTP/1.0 has no 1xx
 * responses. */
const halfCloseTimeoutMs = 5000

interface Refusal {
  readonly reason: CallError.Reason
  readonly message?: string
}

/** Matches the start of a PROXY protocol header, in version 1 or 2. */
const proxyHeader = /^(?:PROXY |\r\n\r\n.\r\nQUIT\n)/

type ParserError = NodeJS.ErrnoException & { readonly rawPacket?: Buffer }

/** Maps a parser error to an error response. Returns undefined for socket errors. */
const refusalOf = ({ code = "", message, rawPacket }: ParserError): Refusal | undefined => {
  if (proxyHeader.test(rawPacket?.toString("latin1", 0, 12) ?? "")) {
    const remedy = "turn it off in the load balancer, and use X-Forwarded-For with --trust-proxy instead"
    return { reason: "bad-request", message: `the PROXY protocol is not supported; ${remedy}` }
  }
  switch (code) {
    case "HPE_HEADER_OVERFLOW":
      return { reason: "headers-too-large", message: `the request headers exceed ${NodeHttp.maxHeaderSize} bytes` }
    case "HPE_CHUNK_EXTENSIONS_OVERFLOW":
      return { reason: "body-too-large", message: "the request's chunk extensions are too large" }
    case "ERR_HTTP_REQUEST_TIMEOUT":
      return { reason: "request-timeout" }
    case "HPE_INVALID_EOF_STATE":
      return { reason: "bad-request", message: "the connection closed before the full request was received" }
    case "HPE_INVALID_URL":
      return { reason: "bad-request", message: "the URL contains characters that must be percent-encoded" }
    case "HPE_PAUSED_H2_UPGRADE":
      return { reason: "bad-request", message: "HTTP/2 is not supported; use HTTP/1.1" }
    default:
      if (!code.startsWith("HPE_")) return undefined
      return { reason: "bad-request", message: `invalid HTTP request: ${message.replace(/^Parse Error: /, "")}` }
  }
}

export interface Options {
  readonly socket: Net.Socket
  readonly newCallId: () => string
  /** Called for each malformed request. */
  readonly onRefused: () => void
  /** Called for a request whose headers are too large to parse. */
  readonly onTooLarge?: ((request: { readonly callId: string; readonly client: string }) => void) | undefined
}

const key = Symbol("connection")
interface TaggedSocket extends Net.Socket {
  [key]?: Connection
}

export class Connection implements ClientConnection {
  /** The remote IP address. */
  readonly peer: string
  ingress: Ingress | undefined
  isLocal = false
  mayBePredecessor = false
  copy: Copy.Copy | undefined
  /** The most recent response, which may still be in progress. */
  last: ResponseSink | undefined
  /** The exchange being handed from the fast path to `node:http`. */
  moving: Exchange<ResponseSink> | undefined
  readonly #options: Options
  /** True after a parse error, which makes the remaining input unusable. */
  broken = false
  /** True if this connection was accepted beyond the connection limit. Its first request is rejected, and it is then
   * closed. */
  surplus = false
  #lingering = false
  #idleSince = Infinity
  #probeTimer: NodeJS.Timeout | undefined

  private constructor(options: Options) {
    this.peer = Caller.addressOf(options.socket.remoteAddress ?? "")
    this.#options = options
  }

  static open(options: Options): void {
    const connection = new Connection(options)
    const socket: TaggedSocket = options.socket
    socket[key] = connection
    socket.on("end", () => connection.#halfClosed())
  }

  static of(socket: Net.Socket): Connection | undefined {
    const known: TaggedSocket = socket
    return known[key]
  }

  /** Returns when the connection was first seen idle, or Infinity while it is in use. On a public listener, the
   * connection counts as idle once a completed response has gone unread for `unreadMs`. */
  idleSince(now: number): number {
    const { last } = this
    if (this.ingress !== undefined && last?.writableEnded === true && !last.writableFinished) {
      return this.#idleSince = Math.min(this.#idleSince, now + unreadMs)
    }
    if (this.#lingering || (last !== undefined && !(last.writableFinished && last.req.complete))) {
      this.#idleSince = Infinity
    } else this.#idleSince = Math.min(this.#idleSince, now)
    return this.#idleSince
  }

  close(): void {
    this.#options.socket.destroy()
  }

  add(answer: ResponseSink): void {
    if (this.last !== undefined && !this.last.writableFinished) answer.behind = this.last
    this.last = answer
    this.#idleSince = Infinity
  }

  /** Drops references to a finished response so that it can be garbage collected. */
  forget(answer: ResponseSink): void {
    answer.behind = undefined
    if (this.last === answer && answer.req.complete) this.last = undefined
  }

  /** Handles a parser or socket error. */
  failed(error: NodeJS.ErrnoException): void {
    const { onRefused, socket } = this.#options
    const refusal = refusalOf(error)
    // Close silently if the client has sent nothing. It would mistake an error for the response to its first request.
    if (refusal === undefined || socket.bytesRead === 0) return void socket.destroy()
    if (this.broken) return
    this.broken = true
    if (error.code !== "HPE_INVALID_EOF_STATE") onRefused()
    this.#close()
    const { last } = this
    // Writing an error now would corrupt any response in progress, so let that finish first.
    if (last === undefined || (last.writableFinished && last.req.complete)) this.refuse(refusal)
    else if (last.writableEnded || last.req.complete) this.#after(last, () => this.#linger())
    else {
      const visit = last.exchange?.visit
      if (visit !== undefined) visit.hasLeft = error.code === "HPE_INVALID_EOF_STATE" && !last.headersSent
      last.exchange?.abort(refusal.reason, refusal.message)
    }
  }

  #after(answer: ResponseSink, then: () => void): void {
    if (answer.writableFinished) then()
    else answer.once("finish", then)
  }

  /** Makes the socket keep reading input after the response has been sent. By default, Node.js closes both
   * directions at once. */
  #close(): void {
    this.#options.socket.destroySoon = () => this.#linger()
  }

  /** Writes an error directly to the socket and closes it. Use this when the request has no `Exchange`. */
  refuse({ message, reason }: Refusal, headers = ""): void {
    const { newCallId, socket } = this.#options
    if (socket.writable) {
      const callId = newCallId()
      if (reason === "headers-too-large") this.#options.onTooLarge?.({ callId, client: this.peer })
      const body = CallError.body(reason, callId, { message })
      const status = CallError.status(reason)
      socket.write(
        `HTTP/1.1 ${status} ${NodeHttp.STATUS_CODES[status]}\r\nContent-Type: application/json\r\n` +
          `Content-Length: ${Buffer.byteLength(body)}\r\nX-Call-Id: ${callId}\r\n` +
          `${headers}Connection: close\r\n\r\n${body}`
      )
    }
    this.#linger()
  }

  /** Discards the rest of the request body after an early response. Returns true if the connection must close. */
  leave(response: ResponseSink, length: number | undefined): boolean {
    const { socket } = this.#options
    const closes = length === undefined || length > restBytes
    if (closes) this.#close()
    this.#after(response, () => {
      const { req } = response
      if (req.complete) return
      req.resume()
      if (closes) return
      const timer = setTimeout(() => socket.destroy(), restMs)
      req.once("close", () => clearTimeout(timer))
    })
    return closes
  }

  /** Closes the sending side of the socket, then discards input until the client disconnects or a size or time limit
   * is reached. */
  #linger(): void {
    const { socket } = this.#options
    if (this.#lingering) return
    this.#lingering = true
    socket.end()
    socket.resume()
    const from = socket.bytesRead
    let read = from
    let quietMs = 0
    let leftMs = lingerMs
    const timer = setInterval(() => {
      quietMs = socket.bytesRead === read ? quietMs + pollMs : 0
      read = socket.bytesRead
      leftMs -= pollMs
      if (quietMs >= pauseMs || leftMs <= 0 || read - from > lingerBytes) socket.destroy()
    }, pollMs)
    socket.once("close", () => clearInterval(timer))
  }

  /** Handles a FIN from the client. The client may have disconnected, or it may have closed only its sending side and
   * still be waiting for the response. */
  #halfClosed(): void {
    const { last } = this
    if (this.#lingering || last === undefined || last.writableFinished || !last.req.complete) return
    if (this.#probeTimer !== undefined) return
    last.once("close", () => clearTimeout(this.#probeTimer))
    if (last.req.httpVersionMinor > 0) this.#probe(last, 0)
    else this.#probeTimer = setTimeout(() => this.#options.socket.destroy(), halfCloseTimeoutMs)
  }

  /** Checks whether the client is still connected by sending harmless bytes. A connected client ignores them, and a
   * closed socket responds with a TCP reset. */
  #probe(last: ResponseSink, times: number): void {
    const { socket } = this.#options
    this.#probeTimer = setTimeout(() => {
      let current = last
      while (current.socket === null && current.behind !== undefined) current = current.behind
      // Pending output already acts as a probe.
      if (socket.writableLength === 0) {
        if (!current.headersSent) current.writeContinue?.()
        // Leading zeros are valid in a chunk size.
        else if (current.chunkedEncoding && times < probeDelaysMs.length) socket.write("0")
      }
      this.#probe(last, times + 1)
    }, probeDelaysMs[Math.min(times, probeDelaysMs.length - 1)])
  }
}
