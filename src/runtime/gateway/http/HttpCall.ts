/** A call from an HTTP client. Short responses are sent in one write, and longer ones are streamed.
 *
 * Invariants: F1 (the client gets a complete response, a JSON error, or an aborted response). */
import type { Writable } from "node:stream"
import type { Lease, Release } from "../../../os/net/BufferLease.ts"
import * as BufferPool from "../../../os/net/BufferPool.ts"
import * as SocketWrite from "../../../os/net/SocketWrite.ts"
import { inMemory } from "../dispatch/Body.ts"
import type * as Call from "../dispatch/Call.ts"
import type * as CallError from "../dispatch/CallError.ts"
import type * as Lifetime from "../dispatch/Lifetime.ts"
import type { RejectionLog } from "../dispatch/RejectionLog.ts"
import * as Hop from "../forward/Hop.ts"
import type { Admission } from "./Admission.ts"
import * as BufferedCall from "./BufferedCall.ts"
import * as Cors from "./Cors.ts"
import * as EarlyHints from "./EarlyHints.ts"
import * as Exchange from "./Exchange.ts"
import * as Headers from "./Headers.ts"
import * as ResponseHeadCache from "./ResponseHeadCache.ts"
import * as ServedBy from "./ServedBy.ts"

export interface Driver extends BufferedCall.Driver {
  readonly now: () => number
  readonly draining: boolean
  readonly admission: Pick<Admission, "refuse">
  readonly rejections: Pick<RejectionLog, "unread">
}

export interface Options {
  readonly info: Call.CallInfo
  readonly exchange: Exchange.Exchange<Exchange.ResponseSink>
  readonly pool: Call.Pool
  readonly arrivedAt: number
  readonly self: string
  readonly driver: Driver
  readonly grants: Cors.Grants
}

/** Bodies up to this size are concatenated with the head. For larger ones, copying costs more than it saves. */
const joinedBytes = 8 * 1024

/** Converts bytes to a string without loss, because Latin-1 maps each byte to one character. */
const latin1 = ({ buffer, byteLength, byteOffset }: Uint8Array): string =>
  Buffer.from(buffer, byteOffset, byteLength).toString("latin1")

/** Concatenates chunks, and releases them if they were copied. */
const join = (chunks: ReadonlyArray<Lease>): Lease => {
  if (chunks.length === 1 && chunks[0] !== undefined) return chunks[0]
  const whole = BufferPool.shared.take(chunks.reduce((sum, { bytes }) => sum + bytes.length, 0))
  let at = 0
  for (const { bytes, release } of chunks) {
    whole.bytes.set(bytes, at)
    at += bytes.length
    release?.()
  }
  return whole
}

/** Formats a duration with up to two decimals. It uses integers, which convert to strings much faster than
 * fractions. */
const formatMs = (milliseconds: number): string => {
  const hundredths = Math.round(milliseconds * 100)
  const rest = hundredths % 100
  const whole = (hundredths - rest) / 100
  if (rest === 0) return `${whole}`
  return rest % 10 === 0 ? `${whole}.${rest / 10}` : `${whole}.${rest < 10 ? "0" : ""}${rest}`
}

/** Leaves out the fields of a hint or a trailer that are invalid, or that a function may not set. */
const toFields = (pairs: ReadonlyArray<readonly [string, string]>): Array<string> => {
  const fields: Array<string> = []
  Headers.reply(pairs.filter(Exchange.isValidField), fields)
  return fields
}

export class HttpCall extends BufferedCall.BufferedCall {
  readonly #exchange: Exchange.Exchange<Exchange.ResponseSink>
  readonly #driver: Driver
  readonly #self: string
  readonly #grants: Cors.Grants
  #head: ResponseHeadCache.Head | undefined
  #execution: Hop.ExecutionInfo | undefined
  #held: Array<Lease> = []
  #sent = false
  /** Set once the response is streaming. */
  #parts: Writable | undefined
  /** Bytes remaining of the declared `Content-Length`, if there is one. */
  #left: number | undefined

  constructor(options: Options) {
    const { arrivedAt, info, driver, exchange, pool } = options
    super(info, pool, { arrivedAt, deadline: arrivedAt + pool.rules.timeoutMs })
    this.#exchange = exchange
    this.#driver = driver
    this.#self = options.self
    this.#grants = options.grants
    exchange.response.call = this
    const whole = exchange.request.body
    this.body = exchange.body ?? (whole === undefined || whole.length === 0 ? undefined : inMemory(whole))
    this.lifetime.upload = this.body?.pace
  }

  override get status(): number | undefined {
    return this.#head?.status
  }

  override get hasHiddenFailure(): boolean {
    return this.#head?.failure !== undefined && this.#head.status < 500
  }

  override get content(): Lifetime.Content {
    return this.#head === undefined ? super.content : ResponseHeadCache.contentOf(this.#head)
  }

  override get client(): Exchange.ClientConnection | undefined {
    return this.#exchange.connection
  }

  override get downloadProgress(): number {
    return SocketWrite.sentBytes(this.#exchange.request.socket) ?? this.sentBytes
  }

  override bufferResponse(): void {
    this.buffer(this.#head, this.#driver)
  }

  override hint(raw: Uint8Array): void {
    if (!this.replied && this.info.upgrade !== true) EarlyHints.send(this.#exchange, toFields(Hop.decodeFields(raw)))
  }

  localHead(raw: Uint8Array, execution: Hop.ExecutionInfo): boolean {
    return this.take(this.pool.heads.read(raw, this.info.upgrade), execution)
  }

  remoteHead(raw: Uint8Array): boolean {
    const reply = Hop.decodeReply(raw, this.info.upgrade)
    if (reply !== undefined) this.ranRemotely(reply.told)
    if (reply?.load !== undefined && this.report !== undefined) this.pool.balancer.record(this.report, reply.load)
    return this.take(reply && ResponseHeadCache.of(reply.head), reply?.told)
  }

  protected take(head: ResponseHeadCache.Head | undefined, execution: Hop.ExecutionInfo | undefined): boolean {
    if (head === undefined || execution === undefined || head.status < 200) return false
    this.#head = head
    // Gunicorn leaves its name out of its own error pages.
    if (head.status < 400) this.pool.heads.learn(head)
    this.#execution = execution
    // Wait one event loop iteration for the body, so that the response can go out in a single write.
    if (this.upstream?.isWhole !== true && pendingFlush.push(this) === 1) setImmediate(flush)
    return true
  }

  protected send(chunk: Uint8Array, release?: Release): boolean {
    if (this.#sent) return this.#write(chunk, release)
    this.#held.push({ bytes: chunk, release })
    return true
  }

  override finish(trailer: Uint8Array): void {
    if (this.body?.hasEnded === false) this.#checkUnread()
    super.finish(trailer)
  }

  protected sendEnd(trailer: Uint8Array): void {
    const trailers = Hop.decodeFields(trailer)
    if (trailers.length > 0) return this.#endWith(toFields(trailers))
    const { response } = this.#exchange
    if (this.#sent) return this.#end()
    const { bytes: whole, release } = join(this.#held)
    const { length } = whole
    if (!this.#sendHead(length, Hop.decodeTrailer(trailer))) return
    if (length === 0) response.end()
    // A string body is sent in the same write as the headers, which is cheaper than writing two buffers.
    else if (length <= joinedBytes) response.end(latin1(whole), "latin1")
    else response.end(whole, release)
  }

  /** A server that ignores chunked bodies without naming itself reports success before the body has arrived. */
  #checkUnread(): void {
    const { manifest } = this.pool
    const isAccepted = this.#head?.length !== undefined && this.#head.status < 400
    if (!isAccepted || manifest.options?.runtime !== "process" || this.#exchange.bodyLength !== undefined) return
    this.#driver.rejections.unread(manifest, this.info.callId)
  }

  /** Only a streaming response can have trailers. */
  #endWith(trailers: ReadonlyArray<string>): void {
    this.flush()
    if (this.done || this.#parts === undefined) return
    this.#exchange.response.setTrailers?.(trailers)
    this.#end()
  }

  #end(): void {
    if (this.#left !== undefined && this.#left > 0) this.#cutShort("bad-reply")
    else this.#exchange.response.end()
  }

  #cutShort(reason: CallError.Reason): void {
    const { response, visit } = this.#exchange
    if (visit !== undefined) visit.reason = reason
    response.destroy()
  }

  /** Starts streaming a response that is not complete yet. */
  flush(): void {
    if (this.#sent || this.done || this.#head === undefined) return
    if (this.#exchange.response.parts() === undefined) return this.#driver.abandon(this)
    const held = this.#held
    this.#held = []
    if (!this.#sendHead(undefined, undefined)) return
    if (this.#isBodiless(this.#head.status)) {
      // This response cannot have a body, so discard any further output.
      this.#exchange.response.end()
      this.upstream?.cancel()
      return this.#driver.settle(this, "ok")
    }
    const response = this.#parts = this.#exchange.response.parts()
    if (response === undefined) return this.#driver.abandon(this)
    response.on("drain", () => this.resume())
    // Ignore backpressure here. These chunks have already been acknowledged, and they total at most one flow control
    // window.
    for (const { bytes, release } of held) this.#write(bytes, release)
    // Flush the head as Latin-1, because `flushHeaders` would encode it as UTF-8.
    if (held.length === 0) response.write("", "latin1")
  }

  #isBodiless(status: number): boolean {
    return this.#exchange.request.method === "HEAD" || status === 204 || status === 304
  }

  #write(chunk: Uint8Array, release: Release | undefined): boolean {
    const response = this.#parts
    if (response === undefined) return true
    // The client would read bytes beyond `Content-Length` as the next response.
    if (this.#left !== undefined && chunk.length > this.#left) {
      this.#driver.abandon(this)
      this.#cutShort("bad-reply")
      return true
    }
    if (this.#left !== undefined) this.#left -= chunk.length
    // Compressors and HTTP/2 streams may still read a chunk after its write callback.
    return response.write(chunk, response instanceof Exchange.Response ? release : undefined)
  }

  /** Writes the response head. If it is invalid, sends an error instead and returns false. */
  #sendHead(whole: number | undefined, execMs: number | undefined): boolean {
    const { request, response } = this.#exchange
    const { origin } = request.headers
    const head = this.#head
    const execution = this.#execution
    if (head === undefined || execution === undefined) return false
    const flat = head.fields.slice()
    if (this.info.isDomain === true && head.wideScope !== undefined) flat.push("service-worker-allowed", head.wideScope)
    if (origin !== undefined) Cors.learn(this.#grants, { name: this.pool.manifest.name, origin }, flat)
    const bodiless = this.#isBodiless(head.status)
    const declared = whole === undefined || bodiless ? head.length : whole
    if (declared !== undefined && head.status !== 204) flat.push("Content-Length", String(declared))
    else if (head.trailer !== undefined && !bodiless && request.httpVersionMinor > 0) flat.push("Trailer", head.trailer)
    this.#left = bodiless ? undefined : declared

    const route = this.placedAt - this.arrivedAt
    const init = formatMs(execution.init)
    const exec = formatMs(execMs ?? execution.exec)
    flat.push("X-Call-Id", this.info.callId, "X-Shoal-Start", execution.start)
    ServedBy.append(flat, execution.node, this.pool.manifest)
    flat.push(
      "X-Shoal-Hops",
      execution.node === this.#self ? "0" : "1",
      "Server-Timing",
      `route;dur=${formatMs(route)}, queue;dur=${formatMs(execution.queue)}, init;dur=${init}, exec;dur=${exec}`
    )
    if (this.startWaitMs > 0) flat.push("X-Shoal-Start-Wait", formatMs(this.startWaitMs))
    this.#exchange.finishHead(flat)
    try {
      response.writeHead(head.status, flat)
    } catch {
      // A header name or value is invalid. Nothing has been written yet.
      this.#driver.fail(this, "bad-reply")
      return false
    }
    this.#sent = true
    return true
  }

  fail(reason: CallError.Reason, detail: CallError.Detail): void {
    if (this.#sent) this.#cutShort(reason)
    else if (reason === "concurrency") this.#driver.admission.refuse(() => this.#exchange.error(reason, detail))
    else this.#exchange.error(reason, detail)
    this.#sent = true
  }

  refuse(): void {
    this.#exchange.error("no-capacity")
  }
}

/** Calls whose response heads arrived in this event loop iteration. */
let pendingFlush: Array<HttpCall> = []

const flush = (): void => {
  const calls = pendingFlush
  pendingFlush = []
  for (const call of calls) call.flush()
}
