/** One HTTP request with its response, and the platform's own answers to it.
 *
 * Boundary: knows HTTP and the form of errors, nothing of functions. */
import type * as Http from "node:http"
import type * as Net from "node:net"
import { NodeHttp } from "../../os/NodeHttp.ts"
import type { Call } from "../dispatch/Call.ts"
import * as CallError from "../dispatch/CallError.ts"
import { Connection } from "./Connection.ts"

/** A response that knows its call, so that events on it need no closure per request. */
export class Response extends NodeHttp.ServerResponse {
  exchange: Exchange<Answer> | undefined
  /** The answer that has to be sent before it, for pipelined requests. */
  behind: Answer | undefined
  call: Call | undefined
  driver: Driver | undefined

  parts(): this {
    return this
  }

  /** Node tells nobody when a connection ends with an answer that was still behind others. */
  override destroy(error?: Error): this {
    const queued = this.socket === null && !this.destroyed && !this.writableFinished
    super.destroy(error)
    if (queued) this.emit("close")
    return this
  }
}

/** What is asked, whoever has read it from the connection. */
export interface Request
  extends Pick<Http.IncomingMessage, "method" | "url" | "headers" | "httpVersionMinor" | "complete" | "socket">
{
  /** Undefined while it comes in parts. */
  readonly body?: Uint8Array
  on(event: "data" | "end", listener: (chunk: Uint8Array) => void): unknown
  once(event: "close", listener: () => void): unknown
  pause(): unknown
  resume(): unknown
}

/** What an answer is written to: that of `node:http`, or of `Lane`. */
export interface Answer {
  readonly req: Request
  readonly socket: Net.Socket | null
  exchange: Exchange<Answer> | undefined
  behind: Answer | undefined
  call: Call | undefined
  driver: Driver | undefined
  readonly headersSent: boolean
  readonly writableEnded: boolean
  readonly writableFinished: boolean
  readonly destroyed: boolean
  readonly chunkedEncoding: boolean
  readonly shouldKeepAlive: boolean
  writeHead(status: number, fields: Array<string>): unknown
  /** Of `node:http`: for signs that come before an answer. */
  writeContinue?(): void
  /** The answer as one that can be sent in parts; undefined when its connection has ended. */
  parts(): Response | undefined
  end(chunk?: Uint8Array): unknown
  end(text: string, encoding: "latin1"): unknown
  destroy(): unknown
  on(event: "close" | "drain", listener: (this: Answer) => void): unknown
  once(event: "close" | "finish", listener: () => void): unknown
}

/** Whom to tell when the client goes away before the call is done. */
export interface Driver {
  readonly abandon: (call: Call) => void
}

export interface State {
  readonly draining: boolean
}

export interface Options<A extends Answer> {
  readonly request: Request
  readonly response: A
  readonly callId: string
  readonly state: State
  /** What clients are told of how long an idle connection is kept. */
  readonly keepAlive: string
}

/** Scheme, authority and the rest of a request target in absolute form. */
const absolute = /^https?:\/\/([^/?#]*)([^#]*)/i

const none: ReadonlyArray<string> = []

/** Shared by all responses: the client has gone, or everything was sent. */
export function closed(this: Answer): void {
  const { call, driver, exchange } = this
  exchange?.connection?.forget(this)
  if (call !== undefined && !call.done) driver?.abandon(call)
}

export class Exchange<A extends Answer = Response> {
  #request: Request
  #response: A
  readonly callId: string
  /** Path and query. */
  readonly url: string
  /** What the request target names as host, which then counts in place of the header (RFC 9112 3.2.2). */
  readonly authority: string | undefined
  /** Added to errors: lets the page that asked read them. */
  readable: ReadonlyArray<string> = none
  readonly connection: Connection | undefined
  readonly #state: State
  readonly #keepAlive: string

  constructor(options: Options<A>) {
    this.#request = options.request
    this.#response = options.response
    this.callId = options.callId
    this.connection = Connection.of(options.request.socket)
    const url = options.request.url ?? "/"
    const named = url.startsWith("/") ? undefined : absolute.exec(url)
    this.authority = named?.[1]
    this.url = named === undefined || named === null ? url : (named[2] ?? "").replace(/^(?!\/)/, "/")
    this.#state = options.state
    this.#keepAlive = options.keepAlive
    this.#attach()
  }

  get request(): Request {
    return this.#request
  }

  get response(): A {
    return this.#response
  }

  #attach(): void {
    this.#response.exchange = this
    this.connection?.add(this.#response)
    if (this.#response instanceof Response) this.#response.on("close", closed)
  }

  /** The same request was read once more, by `node:http`, which sends the answer. */
  move(request: Request, response: A): void {
    const { call, driver } = this.#response
    this.connection?.forget(this.#response)
    this.#request = request
    this.#response = response
    response.call = call
    response.driver = driver
    this.#attach()
    // A call has the body already.
    if (call !== undefined) request.resume()
  }

  get hasBody(): boolean {
    const { headers } = this.request
    const length = headers["content-length"]
    return headers["transfer-encoding"] !== undefined || (length !== undefined && length !== "0")
  }

  /** Length of the body as announced; undefined for a chunked one. */
  get bodyLength(): number | undefined {
    const length = this.request.headers["content-length"]
    return length === undefined ? undefined : Number(length)
  }

  /** A body is about to be read: a client that waits for that word sends it now. */
  wantBody(): void {
    const { request, response } = this
    if (request.headers.expect !== undefined && request.httpVersionMinor > 0) response.writeContinue?.()
  }

  /** Reads the whole body, undefined for an empty one; refuses a longer one. */
  takeBody(limit: number, then: (body: Uint8Array | undefined) => void): void {
    const { request } = this
    const chunks: Array<Uint8Array> = []
    let size = 0
    if (this.hasBody) this.wantBody()
    request.on("data", (chunk: Uint8Array) => {
      size += chunk.length
      if (size <= limit) chunks.push(chunk)
      else this.error("body-too-large")
    })
    request.on("end", () => {
      if (size <= limit && !this.response.headersSent) {
        then(size === 0 ? undefined : new Uint8Array(Buffer.concat(chunks)))
      }
    })
  }

  /** Adds what an answer says of its connection, and sees to what of the body has not come. To be called once, last. */
  finishHead(headers: Array<string>): void {
    const { connection, request, response } = this
    const rest = !request.complete && this.hasBody
    const closes = rest && connection?.leave(response, this.bodyLength) === true
    // Behind the answer that says so no other one could be sent.
    const ends = connection?.last === response && (this.#state.draining || connection.broken || connection.surplus)
    if (closes || ends) headers.push("Connection", "close")
    else if (response.shouldKeepAlive && request.httpVersionMinor > 0) headers.push("Keep-Alive", this.#keepAlive)
  }

  error(reason: CallError.Reason, detail?: CallError.Detail, extra: ReadonlyArray<string> = none): void {
    const headers = [...extra, ...this.readable, "Cache-Control", "no-store"]
    const after = CallError.retryAfter(reason, detail)
    if (after !== undefined) headers.push("Retry-After", String(after))
    this.answer(CallError.status(reason), "application/json", CallError.body(reason, this.callId, detail), headers)
  }

  answer(
    status: number,
    contentType: string,
    body: string | Uint8Array,
    extra: ReadonlyArray<string> = none
  ): void {
    const { response } = this
    if (response.headersSent || response.destroyed) return
    const bytes = typeof body === "string" ? Buffer.from(body) : body
    const headers = ["Content-Type", contentType, "Content-Length", String(bytes.length), "X-Call-Id", this.callId]
    headers.push(...extra)
    this.finishHead(headers)
    response.writeHead(status, headers)
    response.end(bytes)
  }

  /** Sends the head of an answer whose length is not known; its body is written to `response`. */
  begin(this: Exchange, status: number, contentType: string, extra: ReadonlyArray<string>): void {
    const headers = ["Content-Type", contentType, "X-Call-Id", this.callId, "Cache-Control", "no-store", ...extra]
    this.finishHead(headers)
    this.response.writeHead(status, headers)
    this.response.flushHeaders()
  }

  /** The rest of the request will never come, or cannot be understood. */
  breakOff(reason: CallError.Reason, message: string | undefined): void {
    const { response } = this
    const { call, driver } = response
    if (response.headersSent) response.destroy()
    else this.error(reason, { message })
    if (call !== undefined && !call.done) driver?.abandon(call)
  }
}
