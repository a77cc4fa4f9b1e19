/** Compresses text responses. Every chunk of a stream is flushed as it arrives, so compression never holds data back.
 *
 * The router is given a wrapper exchange, which compresses the response and writes it to the client's original
 * exchange. The original exchange keeps managing the connection, so it can still leave the fast path in the middle of a
 * call.
 *
 * Invariants: M5 (at most `maxCompressors` run at once, and further responses are sent uncompressed). */
import type * as Net from "node:net"
import { Writable } from "node:stream"
import * as Zlib from "node:zlib"
import type { Release } from "../../../os/net/BufferLease.ts"
import type { Call } from "../dispatch/Call.ts"
import * as Exchange from "../http/Exchange.ts"
import type { GatewayMetrics } from "../metrics/GatewayMetrics.ts"
import * as Compression from "./Compression.ts"

type AnyExchange = Exchange.Exchange<Exchange.ResponseSink>

/** Larger bodies are compressed in the thread pool, so that they do not block other requests. */
const maxSyncBytes = 32 * 1024
const maxCompressors = 128
let compressors = 0

const { BROTLI_OPERATION_FLUSH, BROTLI_PARAM_LGWIN, BROTLI_PARAM_QUALITY, Z_SYNC_FLUSH } = Zlib.constants
const brotli = { params: { [BROTLI_PARAM_QUALITY]: 4, [BROTLI_PARAM_LGWIN]: 18 } }
const gzip = { level: 5 }

const codecs = {
  br: {
    compress: (body: Uint8Array) => Zlib.brotliCompressSync(body, brotli),
    stream: () => Zlib.createBrotliCompress({ ...brotli, flush: BROTLI_OPERATION_FLUSH })
  },
  gzip: {
    compress: (body: Uint8Array) => Zlib.gzipSync(body, gzip),
    stream: () => Zlib.createGzip({ ...gzip, flush: Z_SYNC_FLUSH })
  }
}

/** Returns an exchange that compresses its response, or the original if the client does not accept compression. */
export const wrap = (exchange: AnyExchange, metrics: GatewayMetrics): AnyExchange => {
  const { callId, connection, request } = exchange
  const { headers } = request
  const { "if-match": ifMatch, "if-none-match": ifNoneMatch } = headers
  if (ifMatch !== undefined) headers["if-match"] = Compression.untag(ifMatch)
  if (ifNoneMatch !== undefined) headers["if-none-match"] = Compression.untag(ifNoneMatch)
  exchange.amendHead = Compression.addVary
  const encoding = Compression.negotiate(headers["accept-encoding"]?.toString())
  if (encoding === undefined || request.method === "HEAD" || request.upgrade === true) return exchange
  const wrapper = new Exchange.Exchange<Exchange.ResponseSink>({
    connection: { ...detached, peer: connection?.peer ?? "", ingress: connection?.ingress },
    request,
    response: new CompressedResponse(exchange, { encoding, ifNoneMatch, metrics }),
    callId,
    state: serving,
    keepAlive: ""
  })
  wrapper.visit = exchange.visit
  return wrapper
}

const detached = { last: undefined, broken: false, surplus: false, add() {}, forget() {}, leave: () => false }
const serving = { draining: false }

interface Options {
  readonly encoding: Compression.Encoding
  /** The header as the client sent it. */
  readonly ifNoneMatch: string | undefined
  readonly metrics: GatewayMetrics
}

class CompressedResponse implements Exchange.ResponseSink {
  readonly shouldKeepAlive = false
  readonly chunkedEncoding = false
  exchange: AnyExchange | undefined
  behind: undefined
  readonly #client: AnyExchange
  readonly #encoding: Compression.Encoding
  readonly #ifNoneMatch: string | undefined
  readonly #metrics: GatewayMetrics
  /** The head of a compressed response, held until the body's length is known. */
  #held: { readonly status: number; readonly fields: Array<string> } | undefined
  /** The stream returned by `parts`. */
  #input: Writable | undefined
  /** The destination of data written to `#input`: the client's stream, or a compressor in front of it. */
  #output: Writable | undefined

  constructor(client: AnyExchange, { encoding, ifNoneMatch, metrics }: Options) {
    this.#client = client
    this.#encoding = encoding
    this.#ifNoneMatch = ifNoneMatch
    this.#metrics = metrics
  }

  get req(): Exchange.Request {
    return this.#client.request
  }
  get socket(): Net.Socket | null {
    return this.#client.response.socket
  }
  get call(): Call | undefined {
    return this.#client.response.call
  }
  set call(call: Call | undefined) {
    this.#client.response.call = call
  }
  get driver(): Exchange.Driver | undefined {
    return this.#client.response.driver
  }
  set driver(driver: Exchange.Driver | undefined) {
    this.#client.response.driver = driver
  }
  get headersSent(): boolean {
    return this.#held !== undefined || this.#client.response.headersSent
  }
  get writableEnded(): boolean {
    return (this.#input ?? this.#client.response).writableEnded
  }
  get writableFinished(): boolean {
    return this.#client.response.writableFinished
  }
  get destroyed(): boolean {
    return this.#client.response.destroyed
  }

  writeContinue(): void {
    this.#client.response.writeContinue?.()
  }

  writeHints(fields: ReadonlyArray<string>): boolean {
    return this.#client.response.writeHints?.(fields) === true
  }

  setTrailers(fields: ReadonlyArray<string>): void {
    this.#client.response.setTrailers?.(fields)
  }

  writeHead(status: number, fields: Array<string>): void {
    if (status === 304 && this.#ifNoneMatch !== undefined) {
      return this.#sendHead(status, Compression.retag(fields, this.#encoding, this.#ifNoneMatch))
    }
    if (compressors >= maxCompressors || !Compression.isWorthwhile(status, fields)) {
      return this.#sendHead(status, fields)
    }
    Exchange.validateFields(fields)
    this.#metrics.publicCompressed++
    this.#held = { status, fields: Compression.rewrite(fields, this.#encoding) }
    if (this.#input !== undefined) this.#startCompressor()
  }

  parts(): Writable | undefined {
    this.#output ??= this.#client.response.parts()
    if (this.#output === undefined) return undefined
    if (this.#held === undefined && this.headersSent) {
      this.#input = undefined // The response is not compressed, so it can bypass this wrapper.
      return this.#output
    }
    if (this.#input !== undefined) return this.#input
    const input = this.#input = new Writable({
      // Compressing the queued chunks together gives a better ratio than flushing each one.
      writev: (chunks, done) => this.#forward(Buffer.concat(chunks.map(({ chunk }) => chunk)), done),
      write: (chunk: Uint8Array, _, done) => this.#forward(chunk, done),
      final: (done) => {
        if (this.#held !== undefined) this.#output?.end()
        else this.#client.response.end()
        done()
      },
      destroy: (_, done) => {
        if (!input.writableFinished) this.destroy()
        done(null)
      }
    })
    this.#output.once("close", () => this.#input?.destroy())
    return input
  }

  end(body?: Uint8Array | string, release?: Release | "latin1"): void {
    const bytes = () => typeof body === "string" ? Buffer.from(body, "latin1") : body
    const { response } = this.#client
    const held = this.#held
    if (this.#input !== undefined) return void this.#input.end(bytes())
    if (held === undefined) {
      if (typeof body === "string") return void response.end(body, "latin1")
      return void response.end(body, release === "latin1" ? undefined : release)
    }
    const whole = bytes() ?? new Uint8Array()
    if (whole.length > maxSyncBytes) {
      const input = this.parts()
      this.#startCompressor()
      return void input?.end(whole)
    }
    const compressed = codecs[this.#encoding].compress(whole)
    this.#sendHead(held.status, [...held.fields, "Content-Length", String(compressed.length)])
    response.end(compressed)
  }

  destroy(): void {
    this.#client.response.destroy()
  }

  on(event: "close" | "drain", listener: () => void): void {
    this.#client.response.on(event, listener)
  }

  once(event: "close" | "finish", listener: () => void): void {
    this.#client.response.once(event, listener)
  }

  #sendHead(status: number, fields: Array<string>): void {
    this.#client.finishHead(fields)
    this.#client.response.writeHead(status, fields)
  }

  #forward(chunk: Uint8Array, done: () => void): void {
    if (this.#output?.write(chunk) === false) this.#output.once("drain", done)
    else done()
  }

  #startCompressor(): void {
    const held = this.#held
    const target = this.#output
    if (held === undefined || target === undefined) return
    this.#sendHead(held.status, held.fields)
    target.write("", "latin1") // flushes the head
    const compressor = this.#output = codecs[this.#encoding].stream()
    compressors++
    compressor.once("close", () => compressors--)
    compressor.on("error", () => this.destroy())
    compressor.on("end", () => this.#client.response.end())
    compressor.pipe(target, { end: false })
    target.once("close", () => compressor.destroy())
  }
}
