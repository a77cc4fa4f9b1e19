/** Adapts an HTTP/2 stream to the request and response interfaces that the gateway uses for HTTP/1.1.
 *
 * Invariants: F1 (a truncated body is never reported as complete, in either direction). */
import type * as Http from "node:http"
import type * as Http2 from "node:http2"
import type * as Net from "node:net"
import type { Writable } from "node:stream"
import type { Call } from "../dispatch/Call.ts"
import { unreadMs } from "../http/Connection.ts"
import * as Exchange from "../http/Exchange.ts"

/** The response headers that are not lists. Joining their values would corrupt them, and Node.js cannot repeat them. */
const single =
  /^(?:location|content-(?:type|location|range|disposition)|date|etag|expires|last-modified|retry-after|age|access-control-(?:allow-credentials|max-age))$/

const toHeaders = (fields: ReadonlyArray<string>): Record<string, string | Array<string>> => {
  const headers: Record<string, string | Array<string>> = Object.create(null)
  for (let at = 0; at < fields.length; at += 2) {
    const name = fields[at]?.toLowerCase() ?? ""
    const value = fields[at + 1]?.trim() ?? ""
    const earlier = headers[name]
    if (earlier === undefined || single.test(name)) headers[name] = value
    else headers[name] = name === "set-cookie" ? [earlier, value].flat() : `${String(earlier)}, ${value}`
  }
  // Node.js throws on this connection header, which HTTP/1.1 allows in a response.
  if (headers["http2-settings"] !== undefined) delete headers["http2-settings"]
  return headers
}

export class Http2Request implements Exchange.Request {
  readonly method: string
  readonly url: string
  readonly headers: Http.IncomingHttpHeaders = {}
  readonly httpVersionMinor = 1
  readonly socket: Net.Socket
  readonly #stream: Http2.ServerHttp2Stream

  constructor(stream: Http2.ServerHttp2Stream, fields: Http2.IncomingHttpHeaders, socket: Net.Socket) {
    const { headers } = this
    this.#stream = stream
    this.socket = socket
    this.method = fields[":method"] ?? ""
    this.url = fields[":path"] ?? ""
    for (const name in fields) if (!name.startsWith(":")) headers[name] = fields[name]
    headers.host = fields[":authority"] ?? fields.host
    // This marks a body of unknown length. Like every hop-by-hop header, it is not passed to the function.
    if (!stream.endAfterHeaders && headers["content-length"] === undefined) headers["transfer-encoding"] = "chunked"
  }

  get complete(): boolean {
    return this.#stream.endAfterHeaders || this.#stream.readableEnded
  }

  on(event: "data" | "end", listener: (chunk: Uint8Array) => void): void {
    const stream = this.#stream
    // Node.js also emits `end` when the client resets the stream.
    stream.on(event, (chunk: Uint8Array) => stream.aborted || listener(chunk))
  }

  once(event: "close", listener: () => void): void {
    this.#stream.once(event, listener)
  }

  pause(): void {
    this.#stream.pause()
  }

  resume(): void {
    this.#stream.resume()
  }
}

export class Http2Response implements Exchange.ResponseSink {
  readonly req: Http2Request
  readonly socket: Net.Socket
  readonly shouldKeepAlive = false
  readonly chunkedEncoding = false
  exchange: Exchange.Exchange<Exchange.ResponseSink> | undefined
  behind: undefined
  statusCode: number | undefined
  call: Call | undefined
  driver: Exchange.Driver | undefined
  readonly #stream: Http2.ServerHttp2Stream
  readonly #beforeHead: () => void
  #isStreaming = false
  #trailers: ReadonlyArray<string> | undefined

  constructor(stream: Http2.ServerHttp2Stream, request: Http2Request, beforeHead: () => void) {
    this.req = request
    this.socket = request.socket
    this.#stream = stream
    this.#beforeHead = beforeHead
    stream.on("close", () => Exchange.closed.call(this))
    if (stream.endAfterHeaders) return
    // Destroy the stream when it is reset. Otherwise, it would stay open until its input had been read.
    stream.on("aborted", () => stream.destroy())
    stream.on("finish", () => this.#discardBody())
  }

  get headersSent(): boolean {
    return this.#stream.headersSent
  }

  get writableEnded(): boolean {
    return this.#stream.writableEnded
  }

  get writableFinished(): boolean {
    return this.#stream.headersSent && this.#stream.writableEnded && !this.#stream.aborted && this.#stream.rstCode === 0
  }

  get destroyed(): boolean {
    return this.#stream.destroyed || this.#stream.closed
  }

  /** Throws on an invalid header before anything is written. */
  writeHead(status: number, fields: ReadonlyArray<string>): void {
    if (this.destroyed) return
    Exchange.validateFields(fields)
    const headers = toHeaders(fields)
    headers[":status"] = String(status)
    const waitForTrailers = this.#isStreaming && headers["content-length"] === undefined
    if (waitForTrailers) this.#stream.once("wantTrailers", () => this.#sendTrailers())
    this.#beforeHead()
    this.#stream.respond(headers, waitForTrailers ? { waitForTrailers } : undefined)
    this.statusCode = status
  }

  writeHints(fields: ReadonlyArray<string>): true {
    this.#stream.additionalHeaders({ ...toHeaders(fields), ":status": 103 })
    return true
  }

  setTrailers(fields: ReadonlyArray<string>): void {
    this.#trailers = fields
  }

  #sendTrailers(): void {
    if (!this.destroyed) this.#stream.sendTrailers(toHeaders(this.#trailers ?? []))
  }

  writeContinue(): void {
    if (!this.destroyed && !this.headersSent) this.#stream.additionalHeaders({ ":status": 100 })
  }

  parts(): Writable | undefined {
    this.#isStreaming = true
    return this.destroyed ? undefined : this.#stream
  }

  end(body?: Uint8Array | string): void {
    const stream = this.#stream
    // Node.js has already ended a response that cannot have a body.
    if (this.destroyed || stream.writableEnded) return
    stream.setTimeout(unreadMs, () => this.destroy())
    stream.end(body, "latin1")
  }

  /** Passes an error so that the client sees INTERNAL_ERROR rather than the normal end of the stream. */
  destroy(): void {
    this.#stream.destroy(new Error("the response was aborted"))
  }

  on(event: "close" | "drain" | "finish", listener: () => void): void {
    this.#stream.on(event, listener.bind(this))
  }

  once(event: "close" | "finish", listener: () => void): void {
    this.#stream.once(event, listener)
  }

  /** Tells the client to stop sending the request body after an early response (RFC 9113 8.1). */
  #discardBody(): void {
    this.#stream.resume()
    const close = () => setImmediate(() => this.req.complete || this.#stream.close())
    // Node.js takes another turn to send the trailers.
    if (this.#isStreaming) setImmediate(close)
    else close()
  }
}
