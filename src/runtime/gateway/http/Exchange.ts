/** Pairs an HTTP request with its response, and writes the responses that the platform generates itself. */
import type * as Http from "node:http"
import type * as Net from "node:net"
import type { Writable } from "node:stream"
import type * as Copy from "../../../contract/protocol/Copy.ts"
import type { HeaderBlock } from "../../../contract/protocol/HeaderBlock.ts"
import type { Release } from "../../../os/net/BufferLease.ts"
import { NodeHttp } from "../../../os/net/NodeHttp.ts"
import type { Body } from "../dispatch/Body.ts"
import type { Call } from "../dispatch/Call.ts"
import * as CallError from "../dispatch/CallError.ts"
import { BodyBuffer } from "./BodyBuffer.ts"
import type { Caller } from "./Caller.ts"
import * as ErrorPage from "./ErrorPage.ts"

/** A response that references its call, so that event handlers need no per-request closure. */
export class Response extends NodeHttp.ServerResponse {
  exchange: Exchange<ResponseSink> | undefined
  /** The preceding response on a pipelined connection. */
  behind: ResponseSink | undefined
  call: Call | undefined
  driver: Driver | undefined

  parts(): this {
    return this
  }

  setTrailers(fields: ReadonlyArray<string>): void {
    this.addTrailers(
      fields.flatMap((name, at): Array<[string, string]> => at % 2 ? [] : [[name, fields[at + 1] ?? ""]])
    )
  }

  /** Destroys the response. Unlike Node.js, this emits `close` even for a pipelined response that is still queued. */
  override destroy(error?: Error): this {
    const queued = this.socket === null && !this.destroyed && !this.writableFinished
    // Without a length or chunks, the end of the connection is the end of the body. Only a reset shows that it is not.
    const isUnframed = this.headersSent && !this.writableEnded && this.req.httpVersionMinor === 0
    if (isUnframed && this.socket?.destroyed === false && !("encrypted" in this.socket)) this.socket.resetAndDestroy()
    super.destroy(error)
    if (queued) this.emit("close")
    return this
  }
}

/** A request parsed by either `node:http` or the fast path. */
export interface Request
  extends Pick<Http.IncomingMessage, "method" | "url" | "headers" | "httpVersionMinor" | "complete" | "socket">
{
  /** The complete body, or undefined if it is streamed. */
  readonly body?: Uint8Array
  /** True for a WebSocket handshake. */
  readonly upgrade?: boolean
  on(event: "data" | "end", listener: (chunk: Uint8Array) => void): unknown
  once(event: "close", listener: () => void): unknown
  pause(): unknown
  resume(): unknown
}

/** A response written by either `node:http` or the fast path. */
export interface ResponseSink {
  readonly req: Request
  readonly socket: Net.Socket | null
  exchange: Exchange<ResponseSink> | undefined
  behind: ResponseSink | undefined
  call: Call | undefined
  driver: Driver | undefined
  readonly headersSent: boolean
  readonly statusCode?: number | undefined
  readonly writableEnded: boolean
  readonly writableFinished: boolean
  readonly destroyed: boolean
  readonly chunkedEncoding: boolean
  readonly shouldKeepAlive: boolean
  writeHead(status: number, fields: Array<string>): unknown
  /** Not available on the fast path. */
  writeContinue?(): void
  /** Sends early hints. Returns false if the protocol is HTTP/1.1, which `EarlyHints` writes to the socket. */
  writeHints?(fields: ReadonlyArray<string>): boolean
  /** Sets the fields that follow the body. They are sent only after `parts`, and only without a `Content-Length`. */
  setTrailers?(fields: ReadonlyArray<string>): void
  /** Returns the stream to write the body to, or undefined if the connection has closed. Call it before `writeHead`.
   * A second call, after `writeHead`, may return a more direct stream. */
  parts(): Writable | undefined
  /** `release` may be called once the chunk has been sent. */
  end(chunk?: Uint8Array, release?: Release): unknown
  end(text: string, encoding: "latin1"): unknown
  destroy(): unknown
  on(event: "close" | "drain", listener: (this: ResponseSink) => void): unknown
  once(event: "close" | "finish", listener: () => void): unknown
}

/** Ends a call because of its client. */
export interface Driver {
  readonly abandon: (call: Call) => void
  readonly fail: (call: Call, reason: CallError.Reason, detail?: CallError.Detail) => void
}

/** The details of an exchange for the request log. */
export interface Visit {
  readonly onEnd: (exchange: Exchange<ResponseSink>, visit: Visit) => void
  readonly startedAt: number
  /** The function, if the request named one that exists. */
  name: string | undefined
  client: string | undefined
  /** Set if the platform refused the request or cut the response short. */
  reason: CallError.Reason | undefined
  head: ReadonlyArray<string> | undefined
  /** Set if the client left in the middle of its request. The error response is sent in case it is still reading. */
  hasLeft?: boolean
}

export interface State {
  readonly draining: boolean
}

/** Routes the requests of a public listener and identifies their callers. */
export interface Ingress {
  accept(exchange: Exchange<ResponseSink>): void
  /** Builds the headers passed to the function. The caller is undefined if the host is invalid. */
  identify(exchange: Exchange<ResponseSink>): { readonly headers: HeaderBlock; readonly caller: Caller | undefined }
}

/** The members of `Connection` that an exchange uses. */
export interface ClientConnection {
  /** True if it arrived on a local listener, and so from one of the node's own instances. */
  readonly isLocal?: boolean
  /** True if it came from this machine, on a socket that was taken over from another node. */
  readonly mayBePredecessor?: boolean
  /** Set if the client is a function in this copy. */
  readonly copy?: Copy.Copy | undefined
  readonly peer: string
  /** Set if the connection arrived on a public listener. */
  readonly ingress?: Ingress | undefined
  readonly last: ResponseSink | undefined
  readonly broken: boolean
  readonly surplus: boolean
  add(response: ResponseSink): void
  forget(response: ResponseSink): void
  leave(response: ResponseSink, length: number | undefined): boolean
}

export interface Options<A extends ResponseSink> {
  readonly connection: ClientConnection | undefined
  readonly request: Request
  readonly response: A
  readonly callId: string
  readonly state: State
  /** The value of the `Keep-Alive` response header. */
  readonly keepAlive: string
}

/** Captures the authority and path of an absolute-form request target. */
const absolute = /^https?:\/\/([^/?#]*)([^#]*)/i

const none: ReadonlyArray<string> = []

/** Throws if a header name or value is invalid. */
export const validateFields = (fields: ReadonlyArray<string>): void => {
  for (let at = 0; at < fields.length; at += 2) {
    const name = fields[at] ?? ""
    NodeHttp.validateHeaderName(name)
    NodeHttp.validateHeaderValue(name, fields[at + 1] ?? "")
  }
}

export const isValidField = (field: readonly [string, string]): boolean => {
  try {
    validateFields(field)
    return true
  } catch {
    return false
  }
}

/** The `close` handler shared by all responses. */
export function closed(this: ResponseSink): void {
  const { call, driver, exchange } = this
  exchange?.ended()
  if (call !== undefined && !call.done) driver?.abandon(call)
}

export class Exchange<A extends ResponseSink = Response> {
  #request: Request
  #response: A
  readonly callId: string
  /** Path and query. */
  readonly url: string
  /** The host of an absolute-form target, which overrides the `Host` header (RFC 9112 3.2.2). */
  readonly authority: string | undefined
  /** CORS headers to add to error responses. */
  readable: ReadonlyArray<string> = none
  /** Set by `CompressedResponse`, to change the headers just before they are sent. `ServedBy` adds new ones. */
  amendHead: ((headers: Array<string>) => void) | undefined
  /** Set if the request belongs in the request log. */
  visit: Visit | undefined
  /** The request body, once `Uploads` has released it. */
  body: Body | undefined
  readonly connection: ClientConnection | undefined
  readonly #state: State
  readonly #keepAlive: string

  constructor(options: Options<A>) {
    this.#request = options.request
    this.#response = options.response
    this.callId = options.callId
    this.connection = options.connection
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

  /** Switches from the fast path to the request and response objects of `node:http`. */
  move(request: Request, response: A): void {
    const { call, driver } = this.#response
    this.connection?.forget(this.#response)
    this.#request = request
    this.#response = response
    response.call = call
    response.driver = driver
    this.#attach()
    // The call already has the body, so discard this copy.
    if (call !== undefined) request.resume()
  }

  /** Call this when the response has been sent or the client has disconnected. */
  ended(): void {
    const { visit } = this
    this.connection?.forget(this.#response)
    visit?.onEnd(this, visit)
    this.visit = undefined
  }

  get hasBody(): boolean {
    const { headers } = this.request
    const length = headers["content-length"]
    return headers["transfer-encoding"] !== undefined || (length !== undefined && length !== "0")
  }

  /** The declared `Content-Length`, if any. */
  get bodyLength(): number | undefined {
    const length = this.request.headers["content-length"]
    return length === undefined ? undefined : Number(length)
  }

  /** Sends `100 Continue` if the client is waiting for it. */
  sendContinue(): void {
    const { request, response } = this
    if (request.headers.expect !== undefined && request.httpVersionMinor > 0) response.writeContinue?.()
  }

  /** Buffers the body and passes it to `then`. An empty body is passed as undefined. Responds with 413 if the body
   * exceeds `limit`. */
  readBody(limit: number, then: (body: Uint8Array | undefined) => void): void {
    const { bodyLength, request } = this
    const body = new BodyBuffer(bodyLength !== undefined && bodyLength <= limit ? bodyLength : undefined)
    let size = 0
    if (this.hasBody) this.sendContinue()
    request.on("data", (chunk: Uint8Array) => {
      size += chunk.length
      if (size <= limit) body.push(chunk)
      else this.error("body-too-large")
    })
    request.on("end", () => {
      if (size <= limit && !this.response.headersSent) {
        then(size === 0 ? undefined : body.finish())
      }
    })
  }

  /** Adds the connection headers and discards any unread body. Call it once, just before writing the head. */
  finishHead(headers: Array<string>): void {
    const { connection, request, response } = this
    this.amendHead?.(headers)
    if (this.visit !== undefined) this.visit.head = headers
    const rest = !request.complete && this.hasBody
    const closes = rest && connection?.leave(response, this.bodyLength) === true
    // Only the last pipelined response may close the connection.
    const ends = connection?.last === response && (this.#state.draining || connection.broken || connection.surplus)
    if (closes || ends) headers.push("Connection", "close")
    else if (response.shouldKeepAlive && request.httpVersionMinor > 0) headers.push("Keep-Alive", this.#keepAlive)
  }

  error(reason: CallError.Reason, detail?: CallError.Detail, extra: ReadonlyArray<string> = none): void {
    if (this.visit !== undefined) this.visit.reason ??= reason
    const headers = [...extra, ...this.readable, "Cache-Control", "no-store"]
    const after = CallError.retryAfter(reason, detail)
    if (after !== undefined) headers.push("Retry-After", String(after))
    const { body, type } = ErrorPage.render(this, reason, detail)
    this.answer(CallError.status(reason), type, body, headers)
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

  /** Starts a streaming response. Write the body to `response`. */
  begin(this: Exchange, status: number, contentType: string, extra: ReadonlyArray<string>): void {
    const headers = ["Content-Type", contentType, "X-Call-Id", this.callId, "Cache-Control", "no-store", ...extra]
    this.finishHead(headers)
    this.response.writeHead(status, headers)
    this.response.flushHeaders()
  }

  /** Aborts the exchange because the rest of the request is missing or malformed. */
  abort(reason: CallError.Reason, message: string | undefined): void {
    const { response } = this
    const { call, driver } = response
    if (response.headersSent) response.destroy()
    else this.error(reason, { message })
    if (call !== undefined && !call.done) driver?.abandon(call)
  }
}
