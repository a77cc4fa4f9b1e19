/** One call to an app's server over HTTP/1.1, presented as the client's end of a stream.
 *
 * A connection is reused only if the whole request was sent and the response ended exactly where it said it would.
 *
 * Invariants: F1 (every call ends exactly once), M5 (each direction buffers about one flow control window). */
import type * as Executor from "../../../contract/protocol/Executor.ts"
import type { Lease } from "../../../os/net/BufferLease.ts"
import * as BufferPool from "../../../os/net/BufferPool.ts"
import * as SocketBatch from "../../../os/net/SocketBatch.ts"
import * as Mux from "../../mux/Mux.ts"
import type { StreamTable } from "../../mux/StreamTable.ts"
import type { AppSocket } from "./AppSocket.ts"
import * as HttpText from "./HttpText.ts"
import { type Head, ResponseParser, type Sink } from "./ResponseParser.ts"

export interface Connection {
  readonly socket: AppSocket
  call: UpstreamCall | undefined
  idleSince: number
}

export interface Pool {
  readonly port: number
  readonly calls: StreamTable<UpstreamCall>
  takeIdle(now: number): Connection | undefined
  connect(): Connection
  release(connection: Connection, now: number): void
  /** Counts the reads from the server, on all connections. */
  readonly reads: number
  noteRead(): void
  /** Called when a call has timed out, and the server has sent nothing at all since it began. The pool closes the
   * call's socket. */
  noteSilence(head: Executor.CallHead, socket: AppSocket | undefined): void
}

export interface CallOptions {
  /** Whether to end a WebSocket with a reset. After an ordinary close, workerd keeps its half open, and cannot exit. */
  readonly resetsWebSocket: boolean
}

/** The gateway's timer starts slightly before this one, so a cancellation this close to the deadline is a timeout. */
const timeoutSlackMs = 50
/** Each unacknowledged chunk costs memory regardless of its size. */
const maxChunks = 1024
/** The largest request body that is kept, so that the call can be sent again. */
const maxReplayBytes = 64 * 1024
const idempotent: ReadonlySet<string> = new Set(["GET", "HEAD", "OPTIONS", "PUT", "DELETE"])

/** Moves the pieces of one read out of the read buffer. Many small chunks then cost no more than a large one. */
const join = (pieces: Array<Buffer>): Lease | undefined => {
  if (pieces.length === 0) return undefined
  const lease = BufferPool.shared.take(pieces.reduce((sum, { length }) => sum + length, 0))
  let at = 0
  for (const piece of pieces) {
    lease.bytes.set(piece, at)
    at += piece.length
  }
  pieces.length = 0
  return lease
}

let lastId = 0

export class UpstreamCall implements Mux.MuxStream {
  readonly id = ++lastId
  nextInBucket: UpstreamCall | undefined
  finished = false
  isWhole = false
  onHead: Mux.MuxStream["onHead"]
  onData: Mux.MuxStream["onData"]
  onEnd: Mux.MuxStream["onEnd"]
  onError: Mux.MuxStream["onError"]
  onCancel: undefined
  onWritable: Mux.MuxStream["onWritable"]
  readonly #pool: Pool
  readonly #head: Executor.CallHead
  readonly #resetsWebSocket: boolean
  readonly #startedAt = performance.now()
  readonly #readsBefore: number
  readonly #parser: ResponseParser
  #connection: Connection | undefined
  /** How the request body is sent. It is `unknown` until a body of undeclared length starts or turns out to be empty,
   * because apps assume that a chunked request has a body to parse. */
  #mode: "unknown" | "sized" | "chunked" | "upgraded" | "ended"
  #unsent: number
  #mayRetry = false
  /** A copy of the body sent so far, while the call may be retried. */
  #replay: Array<Uint8Array> | undefined
  #hasHeard = false
  #isUpgraded = false
  /** The hints, the head and the body bytes found in the current read. */
  #hints: Array<Buffer> | undefined
  #reply: Head | undefined
  readonly #pieces: Array<Buffer> = []
  #unacknowledged = 0
  #chunks = 0
  #delivered = 0
  #isPaused = false

  constructor(pool: Pool, head: Executor.CallHead, options?: CallOptions) {
    const length = HttpText.headerOf(head, "content-length")
    this.#pool = pool
    this.#head = head
    this.#resetsWebSocket = options?.resetsWebSocket === true
    this.#readsBefore = pool.reads
    this.#unsent = Number(length ?? 0)
    this.#mode = !HttpText.hasBody(head) || head.hasBody === false
      ? "ended"
      : length === undefined
      ? "unknown"
      : "sized"
    this.#parser = new ResponseParser(head.method, this.#sink())
    pool.calls.add(this)
    if (this.#mode !== "unknown") this.#begin()
  }

  #sink(): Sink {
    return {
      onHead: (head) => this.#reply = head,
      onHint: ({ headers }) => void (this.#hints ??= []).push(HttpText.fields(headers)),
      onData: (piece) => this.#pieces.push(piece),
      onUpgrade: () => {
        if (HttpText.headerOf(this.#head, "upgrade") !== undefined) this.#mode = "upgraded"
        return this.#isUpgraded = this.#mode === "upgraded"
      }
    }
  }

  #begin(): void {
    const idle = this.#pool.takeIdle(performance.now())
    // A reused connection may turn out to be closed, and only an idempotent call is safe to send again.
    this.#mayRetry = idle !== undefined && idempotent.has(this.#head.method) && this.#mode !== "chunked" &&
      this.#unsent <= maxReplayBytes
    this.#sendHead(idle ?? this.#pool.connect())
  }

  #sendHead(connection: Connection): void {
    const head = this.#head
    const { socket } = this.#connection = connection
    connection.call = this
    // The server cannot otherwise tell that the client used HTTPS.
    const addsScheme = head.origin?.startsWith("https:") === true &&
      HttpText.headerOf(head, "x-forwarded-proto") === undefined
    SocketBatch.open()
    SocketBatch.hold(socket)
    socket.write(HttpText.requestHead(head, { addsScheme, isChunked: this.#mode === "chunked" }), "latin1")
  }

  write(chunk: Uint8Array, release?: Mux.Release): boolean {
    if (this.finished || chunk.length === 0) return true
    if (this.#mode === "unknown") {
      this.#mode = "chunked"
      this.#begin()
    }
    const socket = this.#connection?.socket
    if (this.#mode === "sized") {
      // The server would read bytes beyond `Content-Length` as another request.
      const part = chunk.length <= this.#unsent ? chunk : chunk.subarray(0, Math.max(0, this.#unsent))
      this.#unsent -= chunk.length
      if (part.length === 0) return true
      if (this.#mayRetry) (this.#replay ??= []).push(Buffer.from(part))
      chunk = part
    }
    if (socket?.writable !== true || this.#mode === "ended") return true
    if (this.#mode === "chunked") {
      socket.cork()
      socket.write(`${chunk.length.toString(16)}\r\n`)
      socket.write(chunk, release)
      socket.write("\r\n")
      socket.uncork()
    } else socket.write(chunk, release)
    return socket.writableLength < Mux.Window || !socket.writableNeedDrain
  }

  end(): void {
    const mode = this.#mode
    if (this.finished) return
    this.#mode = "ended"
    if (mode === "unknown") this.#begin()
    else if (mode === "upgraded") this.#connection?.socket.end()
    else if (mode === "chunked") {
      // A server that does not support chunked requests reads the body as another request, so rule out reuse.
      this.#unsent = NaN
      if (this.#connection?.socket.writable === true) this.#connection.socket.write(HttpText.lastChunk)
    }
  }

  /** Handles one read. Returns false to stop reading. */
  receive(bytes: Buffer): boolean {
    // Each response arrives in its own read, so its write to the client would otherwise go out alone.
    SocketBatch.open()
    this.#hasHeard = true
    this.#pool.noteRead()
    const problem = this.#parser.push(bytes)
    const reply = this.#reply
    const body = join(this.#pieces)
    this.#reply = undefined
    if (this.#hints !== undefined) {
      for (const hint of this.#hints.splice(0)) this.onHead?.(hint, true)
    }
    if (reply !== undefined) {
      this.isWhole = this.#parser.isDone
      this.onHead?.(HttpText.replyHead(reply, this.#head.origin, this.#pool.port))
    }
    if (body !== undefined && !this.finished) this.#deliver(body)
    if (problem !== undefined) this.error("handler-error", problem)
    else if (this.#parser.isDone) this.#complete()
    return this.finished || !this.#isPaused
  }

  #deliver({ bytes: chunk, release }: Lease): void {
    const isFirstWindow = this.#delivered < Mux.Window
    this.#delivered += chunk.length
    this.#unacknowledged += chunk.length
    this.#chunks++
    this.onData?.(chunk, release)
    this.#isPaused = this.#isFull
    if (!isFirstWindow || this.#delivered < Mux.Window) return
    // The receiver accepts the start of a response without backpressure, until the next event loop turn.
    this.#isPaused = true
    setImmediate(() => this.consumed(0))
  }

  get #isFull(): boolean {
    return this.#unacknowledged >= Mux.Window || this.#chunks >= maxChunks
  }

  consumed(bytes: number): void {
    this.#unacknowledged -= bytes
    if (this.#unacknowledged <= 0) this.#chunks = 0
    if (!this.#isPaused || this.#isFull) return
    this.#isPaused = false
    this.#connection?.socket.resume()
  }

  /** Called when the connection has closed. */
  closed(): void {
    const { errored: error, isBroken } = this.#connection?.socket ?? {}
    if (this.#mayRetry && !this.#hasHeard) {
      this.#mayRetry = false
      const connection = this.#pool.connect()
      this.#sendHead(connection)
      for (const part of this.#replay ?? []) connection.socket.write(part)
    } else if ((isBroken !== true || this.#isUpgraded) && this.#parser.end()) this.#complete()
    else if (!error || this.#hasHeard) this.error("handler-error", HttpText.truncated)
    else this.error("handler-error", `the connection to the app failed: ${error.message}`)
  }

  #complete(): void {
    if (this.finished) return
    const now = performance.now()
    const connection = this.#connection
    const isSent = this.#unsent === 0 && this.#mode !== "chunked" && connection?.socket.writableLength === 0
    // Release first. `onEnd` may start the next call, and some servers handle only one connection at a time.
    if (isSent && !connection.socket.hasLostWrites && this.#parser.keepsAlive) {
      connection.call = this.#connection = undefined
      this.#pool.release(connection, now)
    }
    this.#finish()
    const { trailers } = this.#parser
    this.onEnd?.(trailers ? HttpText.fields(trailers) : Buffer.from(HttpText.trailer(now - this.#startedAt), "latin1"))
  }

  /** Fails the call, and reports the failure through `onError`. */
  error(code: string, message: string): void {
    if (this.finished) return
    this.#finish()
    this.onError?.(code, message)
  }

  cancel(): void {
    if (this.finished) return
    // A server that is waiting for the rest of the request body has not hung.
    const isStarved = this.#mode !== "ended" && (this.#connection?.socket.writableLength ?? 0) === 0
    const hasTimedOut = performance.now() >= this.#startedAt + this.#head.timeoutMs - timeoutSlackMs
    if (!hasTimedOut || isStarved || this.#pool.reads !== this.#readsBefore) return this.#finish()
    const connection = this.#connection
    if (connection !== undefined) connection.call = this.#connection = undefined
    this.#finish()
    this.#pool.noteSilence(this.#head, connection?.socket)
  }

  #finish(): void {
    this.finished = true
    this.#pool.calls.remove(this)
    if (this.#connection === undefined) return
    if (this.#isUpgraded && this.#resetsWebSocket) this.#connection.socket.abort()
    else this.#connection.socket.destroy()
    this.#connection.call = undefined
    this.#connection = undefined
  }

  /** Only the server's end of a stream responds. */
  head(): void {}
  answer(): void {}
}
