/** One connection of a client: what becomes of bytes that are no request, of bodies that nobody reads, and of a client
 * that has closed its sending side.
 *
 * Boundary: `node:http` takes requests apart and sends the answers in their order. An answer is in danger whenever we close
 * a connection on which the client still sends: its system then discards what it has received. So our side is closed first,
 * and what comes is read and dropped within bounds (RFC 9112 9.6).
 * Invariants: F1, M5 (no connection stays open without a request in time, an answer on its way, or a running timer). */
import type * as Net from "node:net"
import { NodeHttp } from "../../os/NodeHttp.ts"
import * as CallError from "../dispatch/CallError.ts"
import * as Caller from "./Caller.ts"
import type { Answer, Exchange } from "./Exchange.ts"

/** So much of a body that nobody reads is read to keep the connection, bytes and milliseconds. */
export const restBytes = 1024 * 1024
const restMs = 30_000
/** After our side is closed the client may send so much, for so long, and pause for so long. */
const lingerBytes = 64 * 1024 * 1024
const lingerMs = 30_000
const pauseMs = 5000
const lookMs = 1000

/** When a client that closed its sending side is asked whether it is still there, milliseconds after the last time. */
const askMs = [100, 150, 750, 4000, 15_000, 60_000] as const
/** HTTP/1.0 knows no sign that could be sent ahead of an answer: such a client is given up after this. */
const patienceMs = 5000

interface Refusal {
  readonly reason: CallError.Reason
  readonly message?: string
}

/** What a client is told of bytes that the parser refused; undefined when there is nobody left to tell. */
const refusalOf = ({ code = "", message }: NodeJS.ErrnoException): Refusal | undefined => {
  switch (code) {
    case "HPE_HEADER_OVERFLOW":
      return { reason: "headers-too-large", message: `the request headers exceed ${NodeHttp.maxHeaderSize} bytes` }
    case "HPE_CHUNK_EXTENSIONS_OVERFLOW":
      return { reason: "body-too-large", message: "the chunk extensions of the request body are too long" }
    case "ERR_HTTP_REQUEST_TIMEOUT":
      return { reason: "request-timeout" }
    case "HPE_INVALID_EOF_STATE":
      return { reason: "bad-request", message: "the request ended before it was complete" }
    case "HPE_INVALID_URL":
      return { reason: "bad-request", message: "the URL has characters that must be percent-encoded" }
    case "HPE_PAUSED_H2_UPGRADE":
      return { reason: "bad-request", message: "HTTP/2 is not supported, use HTTP/1.1" }
    default:
      if (!code.startsWith("HPE_")) return undefined
      return { reason: "bad-request", message: `invalid HTTP request: ${message.replace(/^Parse Error: /, "")}` }
  }
}

export interface Options {
  readonly socket: Net.Socket
  readonly newCallId: () => string
  /** Counts bytes that were no request. */
  readonly onRefused: () => void
}

const key = Symbol("connection")
interface Known extends Net.Socket {
  [key]?: Connection
}

export class Connection {
  /** IP address of the other end. */
  readonly peer: string
  /** The newest answer on it, sent or not. */
  last: Answer | undefined
  /** Of the request that `node:http` is about to read once more. */
  moving: Exchange<Answer> | undefined
  readonly #options: Options
  /** Something came that is no request: nothing after it can be understood. */
  broken = false
  /** There was no place for it: its first request is refused, and it closes. */
  surplus = false
  #lingering = false
  /** Since when it was seen idle; Infinity when it has been asked something since. */
  #idleSince = Infinity
  #asking: NodeJS.Timeout | undefined

  private constructor(options: Options) {
    this.peer = Caller.addressOf(options.socket.remoteAddress ?? "")
    this.#options = options
  }

  static open(options: Options): void {
    const connection = new Connection(options)
    const socket: Known = options.socket
    socket[key] = connection
    socket.on("end", () => connection.#halfClosed())
  }

  static of(socket: Net.Socket): Connection | undefined {
    const known: Known = socket
    return known[key]
  }

  /** Since when it has been seen idle; Infinity while a request or an answer is on its way. */
  idleSince(now: number): number {
    const { last } = this
    if (this.#lingering || (last !== undefined && !(last.writableFinished && last.req.complete))) {
      this.#idleSince = Infinity
    } else if (this.#idleSince === Infinity) this.#idleSince = now
    return this.#idleSince
  }

  /** Ends it at once. */
  close(): void {
    this.#options.socket.destroy()
  }

  add(answer: Answer): void {
    if (this.last !== undefined && !this.last.writableFinished) answer.behind = this.last
    this.last = answer
    this.#idleSince = Infinity
  }

  /** An idle connection keeps nothing of the last request, a busy one nothing of those before. */
  forget(answer: Answer): void {
    answer.behind = undefined
    if (this.last === answer && answer.req.complete) this.last = undefined
  }

  /** The parser or the connection failed. */
  failed(error: NodeJS.ErrnoException): void {
    const { onRefused, socket } = this.#options
    const refusal = refusalOf(error)
    // A connection that was only opened in advance is closed without a word: it would be taken for the next answer.
    if (refusal === undefined || socket.bytesRead === 0) return void socket.destroy()
    if (this.broken) return
    this.broken = true
    if (error.code !== "HPE_INVALID_EOF_STATE") onRefused()
    this.#close()
    const { last } = this
    // Anything that is sent during an answer becomes a part of it, so the connection only ends with the last one.
    if (last === undefined || (last.writableFinished && last.req.complete)) this.refuse(refusal)
    else if (last.writableEnded || last.req.complete) this.#after(last, () => this.#linger())
    else last.exchange?.breakOff(refusal.reason, refusal.message)
  }

  #after(answer: Answer, then: () => void): void {
    if (answer.writableFinished) then()
    else answer.once("finish", then)
  }

  /** From now on the connection ends with its last answer, and slowly: Node would close both sides at once. */
  #close(): void {
    this.#options.socket.destroySoon = () => this.#linger()
  }

  /** Answers what is no request that could have an `Exchange`, and ends the connection. */
  refuse({ message, reason }: Refusal, headers = ""): void {
    const { newCallId, socket } = this.#options
    if (socket.writable) {
      const callId = newCallId()
      const body = CallError.body(reason, callId, { message })
      const status = CallError.status(reason)
      socket.write(
        `HTTP/1.1 ${status} ${NodeHttp.STATUS_CODES[status]}\r\nContent-Type: application/json\r\nContent-Length: ${
          Buffer.byteLength(body)
        }\r\nX-Call-Id: ${callId}\r\n${headers}Connection: close\r\n\r\n${body}`
      )
    }
    this.#linger()
  }

  /** Sees to the part of a body that has not come when its answer begins. True: the connection ends with the answer. */
  leave(response: Answer, length: number | undefined): boolean {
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

  /** Closes our side, and the other one when the client has closed it or keeps sending. */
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
      quietMs = socket.bytesRead === read ? quietMs + lookMs : 0
      read = socket.bytesRead
      leftMs -= lookMs
      if (quietMs >= pauseMs || leftMs <= 0 || read - from > lingerBytes) socket.destroy()
    }, lookMs)
    socket.once("close", () => clearInterval(timer))
  }

  /** The client sends no more: it waits for its answer, or it has gone. */
  #halfClosed(): void {
    const { last } = this
    if (this.#lingering || last === undefined || last.writableFinished || !last.req.complete) return
    if (this.#asking !== undefined) return
    last.once("close", () => clearTimeout(this.#asking))
    if (last.req.httpVersionMinor > 0) this.#ask(last, 0)
    else this.#asking = setTimeout(() => this.#options.socket.destroy(), patienceMs)
  }

  /** Sends what a client that is there ignores. The system of one that has gone refuses it, which the next try shows. */
  #ask(last: Answer, times: number): void {
    const { socket } = this.#options
    this.#asking = setTimeout(() => {
      let current = last
      while (current.socket === null && current.behind !== undefined) current = current.behind
      // What is on its way asks by itself.
      if (socket.writableLength === 0) {
        if (!current.headersSent) current.writeContinue?.()
        // The length of the next chunk may begin with zeros.
        else if (current.chunkedEncoding && times < askMs.length) socket.write("0")
      }
      this.#ask(last, times + 1)
    }, askMs[Math.min(times, askMs.length - 1)])
  }
}
