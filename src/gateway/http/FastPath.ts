/** Answers plain calls of functions on the socket itself.
 *
 * Job: a request that came whole, and nothing with it, is given to `accept`; its answer is written here if it is whole too. For all else there
 * is `node:http`: it gets the connection with every byte that was not answered, and keeps it. A call that has begun goes on: its request is
 * read once more, and its answer is then one of `node:http`.
 * Boundary: what a plain request is, `PlainRequest` says. All that needs time is left to `node:http` and `Connection`: requests in parts,
 * answers in parts, several at once, clients that send no more, connections that are to end.
 * Invariants: F1, F4. */
import { EventEmitter } from "node:events"
import type * as Http from "node:http"
import type * as Net from "node:net"
import { NodeHttp } from "../../os/NodeHttp.ts"
import type { Call } from "../dispatch/Call.ts"
import { Connection } from "./Connection.ts"
import * as Exchange from "./Exchange.ts"
import * as FastParser from "./FastParser.ts"

const maxHead = Math.min(FastParser.maxHead, NodeHttp.maxHeaderSize)

class Request implements Exchange.Request {
  readonly method: string
  readonly url: string
  readonly headers: Http.IncomingHttpHeaders
  readonly body: Uint8Array
  readonly socket: Net.Socket
  readonly httpVersionMinor = 1
  readonly complete = true
  /** As it came. */
  readonly bytes: Buffer

  constructor(socket: Net.Socket, { head, headers, method, url }: FastParser.PlainRequest, bytes: Buffer) {
    this.socket = socket
    this.method = method
    this.url = url
    this.headers = headers
    this.body = bytes.subarray(head)
    this.bytes = bytes
  }

  /** Nothing more comes. */
  on(): void {}
  once(): void {}
  pause(): void {}
  resume(): void {}
}

let dateUntil = 0
let dateLine = ""

/** It changes once a second. */
const date = (): string => {
  const now = Date.now()
  if (now >= dateUntil || now < dateUntil - 1000) {
    dateUntil = now - now % 1000 + 1000
    dateLine = `Date: ${new Date(now).toUTCString()}\r\n`
  }
  return dateLine
}

/** Only the gateway says these, whose values it makes itself. */
const ours = new Set([
  "Connection",
  "Content-Length",
  "Keep-Alive",
  "Server-Timing",
  "X-Call-Id",
  "X-Shoal-Hops",
  "X-Shoal-Start",
  "X-Shoal-Version"
])

/** An answer in one piece, byte for byte as `node:http` writes it. */
class Answer implements Exchange.Answer {
  readonly req: Request
  readonly socket: Net.Socket
  readonly shouldKeepAlive = true
  readonly chunkedEncoding = false
  exchange: Exchange.Exchange<Exchange.Answer> | undefined
  behind: Exchange.Answer | undefined
  call: Call | undefined
  driver: Exchange.Driver | undefined
  headersSent = false
  writableEnded = false
  writableFinished = false
  destroyed = false
  readonly #lane: Lane
  #head = ""
  #isBodiless = false
  #isLast = false
  /** Few answers have listeners. */
  #events: EventEmitter | undefined

  constructor(lane: Lane, request: Request) {
    this.#lane = lane
    this.req = request
    this.socket = request.socket
  }

  /** Throws for what may not be in a head, before anything is written. */
  writeHead(status: number, fields: ReadonlyArray<string>): void {
    let head = `HTTP/1.1 ${status} ${NodeHttp.STATUS_CODES[status] ?? "unknown"}\r\n`
    let isDated = false
    for (let at = 0; at < fields.length; at += 2) {
      const name = fields[at] ?? ""
      const value = fields[at + 1] ?? ""
      if (!ours.has(name)) {
        NodeHttp.validateHeaderName(name)
        NodeHttp.validateHeaderValue(name, value)
      }
      head += `${name}: ${value}\r\n`
      if (name === "Connection") this.#isLast = true
      else isDated ||= name.length === 4 && name.toLowerCase() === "date"
    }
    if (!isDated) head += date()
    this.#head = this.#isLast ? `${head}\r\n` : `${head}Connection: keep-alive\r\n\r\n`
    this.#isBodiless = this.req.method === "HEAD" || status === 204 || status === 304
    this.headersSent = true
  }

  end(body: Uint8Array | string = ""): void {
    const { socket } = this
    const { length } = body
    this.writableEnded = true
    if (length === 0 || this.#isBodiless) socket.write(this.#head, "latin1")
    else if (typeof body === "string") socket.write(this.#head + body, "latin1")
    else {
      socket.cork()
      socket.write(this.#head, "latin1")
      socket.write(body)
      socket.uncork()
    }
    this.#lane.answered()
    if (socket.writableLength > 0) socket.write("", () => this.#finish())
    else {
      this.writableFinished = this.destroyed = true
      this.exchange?.connection?.forget(this)
    }
    if (this.#isLast) socket.destroySoon()
  }

  /** The client has taken it, or has gone. */
  #finish(): void {
    this.writableFinished = true
    this.#events?.emit("finish")
    this.close()
  }

  on(event: "close" | "drain" | "finish", listener: () => void): void {
    this.#events ??= new EventEmitter()
    this.#events.on(event, listener)
  }

  once(event: "close" | "finish", listener: () => void): void {
    this.on(event, listener)
  }

  close(): void {
    if (this.destroyed) return
    this.destroyed = true
    Exchange.closed.call(this)
    this.#events?.emit("close")
  }

  parts(): Exchange.Response | undefined {
    this.#lane.leave(nothing)
    const response = this.exchange?.response
    return response instanceof Exchange.Response ? response : undefined
  }

  destroy(): void {
    this.socket.destroy()
  }
}

const nothing = Buffer.alloc(0)

export interface Options {
  readonly server: Http.Server
  readonly state: Exchange.State
  /** For the first request on a connection. */
  readonly headMs: number
  /** Default: `PlainRequest.read`. */
  readonly read?: typeof FastParser.read | undefined
  readonly accept: (request: Exchange.Request, answer: Exchange.Answer) => void
}

const key = Symbol("lane")
interface Known extends Net.Socket {
  [key]?: Lane
}

class Lane {
  readonly #socket: Known
  readonly #options: Options
  readonly #serve: () => void
  /** To the request that is in progress. */
  #answer: Answer | undefined

  constructor(socket: Known, options: Options, serve: () => void) {
    this.#socket = socket
    this.#options = options
    this.#serve = serve
    socket[key] = this
    socket.on("data", onData)
    socket.on("end", onEnd)
    socket.on("close", onClose)
    socket.on("error", onError)
    socket.setTimeout(options.headMs, onTimeout)
  }

  take(bytes: Buffer): void {
    const { accept, read = FastParser.read, state } = this.#options
    const socket = this.#socket
    const connection = Connection.of(socket)
    if (this.#answer !== undefined || socket.writableLength > 0 || state.draining || connection?.surplus !== false) {
      return this.leave(bytes)
    }
    const request = read(bytes.toString("latin1", 0, maxHead), bytes.length)
    if (request === undefined) return this.leave(bytes)
    if (socket.timeout !== 0) socket.setTimeout(0, onTimeout)
    const answer = this.#answer = new Answer(this, new Request(socket, request, bytes))
    accept(answer.req, answer)
  }

  answered(): void {
    this.#answer = undefined
  }

  /** Gives the connection to `node:http`, with the request in progress and what came behind it. */
  leave(more: Buffer): void {
    const socket = this.#socket
    const answer = this.#answer
    delete socket[key]
    socket.setTimeout(0, onTimeout)
    socket.off("data", onData).off("end", onEnd).off("close", onClose).off("error", onError)
    this.#serve()
    if (answer === undefined) return void socket.emit("data", more)
    const connection = Connection.of(socket)
    if (connection !== undefined) connection.moving = answer.exchange
    socket.emit("data", Buffer.concat([answer.req.bytes, more]))
  }

  ended(): void {
    if (this.#answer === undefined) return void this.#socket.end()
    this.leave(nothing)
    this.#socket.emit("end")
  }

  closed(): void {
    this.#answer?.close()
  }
}

function onData(this: Known, bytes: Buffer): void {
  this[key]?.take(bytes)
}
function onEnd(this: Known): void {
  this[key]?.ended()
}
function onClose(this: Known): void {
  this[key]?.closed()
}
/** What follows is its end. */
function onError(): void {}
/** Nothing has come. */
function onTimeout(this: Known): void {
  this.destroy()
}

/** Has the connections of a server come here first. */
export const install = (options: Options): void => {
  const { server } = options
  const [serve] = server.listeners("connection")
  if (serve === undefined) return
  server.off("connection", serve)
  server.on("connection", (socket) => void new Lane(socket, options, () => serve.call(server, socket)))
}
