/** An in-memory socket that presents one call to a `node:http` server, so apps get the usual events, backpressure
 * and aborts.
 *
 * Invariants: F1 (`answered` settles when the response completes or fails). */
import { AsyncResource } from "node:async_hooks"
import type { ServerResponse } from "node:http"
import { Duplex } from "node:stream"
import { isMainThread } from "node:worker_threads"
import { feedsParser } from "../../../os/net/SocketRead.ts"
import { young } from "../../../os/v8/Closures.ts"
import type { Call } from "../guest/Call.ts"
import { RequestBody } from "../guest/RequestBody.ts"
import * as ResponseWriter from "../guest/ResponseWriter.ts"
import * as StackTraces from "../StackTraces.ts"
import * as HttpText from "./HttpText.ts"
import { ResponseParser } from "./ResponseParser.ts"

type Done = (error?: Error | null) => void

const maxTimerMs = 2 ** 31 - 1
/** Writes whose chunks are this large on average are sent without a copy. */
const lentBytes = 4096

export class CallSocket extends Duplex {
  /** Resolves when the response is complete. */
  readonly answered: Promise<void>
  readonly encrypted: boolean
  readonly remoteAddress: string | undefined
  readonly remoteFamily: "IPv4" | "IPv6" | undefined
  readonly remotePort = 0
  /** The address that the app's server listens on, if the call is for a listening server. */
  localAddress: string | undefined
  localPort: number | undefined
  /** The port that Shoal assigned to the app's server. No client can reach it. */
  assignedPort: number | undefined
  /** Set once the server has read the request. */
  response: ServerResponse | undefined
  readonly #call: Call
  readonly #parser: ResponseParser
  readonly #settle: { readonly resolve: () => void; readonly reject: (error: unknown) => void }
  /** The data that the client sends after a WebSocket handshake. */
  #upgraded: RequestBody | undefined
  #chunked = false
  #begun = false
  #hasCredit = true
  #resume: Done | undefined
  #isLending = false
  /** The number of the app's buffers that the stream has not sent yet. The app may reuse them once its write is done. */
  #lent = 0
  #isClosing = false
  #idleTimer: NodeJS.Timeout | undefined

  constructor(call: Call) {
    super()
    const { promise, reject, resolve } = Promise.withResolvers<void>()
    this.answered = promise
    this.#settle = { resolve, reject }
    this.#call = call
    const { client, origin } = call.head
    this.encrypted = origin?.startsWith("https:") === true
    this.remoteAddress = client
    this.remoteFamily = client === undefined ? undefined : client.includes(":") ? "IPv6" : "IPv4"
    this.#parser = new ResponseParser(call.head.method, {
      onHead: (head) => call.stream.head(HttpText.replyHead(head, origin, this.assignedPort)),
      onHint: ({ headers }) => call.stream.hint?.(HttpText.fields(headers)),
      onData: (chunk) => {
        if (this.#isLending) this.#lent++
        this.#hasCredit = call.stream.write(chunk, this.#isLending ? () => this.#onSent() : undefined)
      },
      onUpgrade: () => this.#upgrade()
    })
    call.stream.onWritable = young(() => {
      this.#hasCredit = true
      this.#continue()
    })
    call.onAbort(() => {
      this.#watchLateResponse()
      this.destroy()
    })
    // Socket errors are already reported as call failures. This listener keeps them from being thrown when the server
    // has no error listener attached.
    this.on("error", () => {})
  }

  /** Whether the response headers have been written. */
  get hasBegun(): boolean {
    return this.#parser.hasBegun
  }

  /** Fails the call, or only logs the error if the response is already complete. */
  fail(error: unknown): void {
    if (this.#parser.isDone) console.error(`error after the response was sent: ${StackTraces.describe(error)}`)
    else this.#settle.reject(error)
  }

  /** Sends a response that the app returned as a value instead of writing it to the socket. */
  async reply(returned: unknown): Promise<void> {
    this.#call.respondLate(returned)
    await ResponseWriter.send(this.#call, returned)
    this.#settle.resolve()
  }

  /** A response whose socket has closed writes nothing and emits no event, so only its `end` shows that the app finished. */
  #watchLateResponse(): void {
    const { response } = this
    if (response === undefined || this.hasBegun) return
    const end: ServerResponse["end"] = Reflect.get(response, "end")
    Reflect.set(response, "end", (...values: ReadonlyArray<unknown>): unknown => {
      this.#call.respondLate({ status: response.statusCode })
      return Reflect.apply(end, response, values)
    })
  }

  /** Feeds the request to the server. */
  async begin(): Promise<void> {
    const { body, head } = this.#call
    const isSized = HttpText.headerOf(head, "content-length") !== undefined
    // Apps assume that a chunked request has a body to parse, so use chunked encoding only if the body is not empty.
    this.#chunked = !isSized && body !== undefined && await body.hasData()
    this.push(Buffer.from(HttpText.requestHead(head, { addsScheme: false, isChunked: this.#chunked }), "latin1"))
    this.#begun = true
    if (body !== undefined) body.borrow = young((chunk) => this.#parse(chunk))
    this._read()
  }

  #parse(chunk: Uint8Array): boolean {
    if (!feedsParser(this)) return false
    this.#idleTimer?.refresh()
    for (const part of this.#frame(chunk)) this.emit("data", part)
    return true
  }

  #frame(chunk: Uint8Array): ReadonlyArray<Uint8Array> {
    return this.#chunked ? [Buffer.from(`${chunk.length.toString(16)}\r\n`), chunk, Buffer.from("\r\n")] : [chunk]
  }

  #upgrade(): boolean {
    const { head, stream } = this.#call
    if (HttpText.headerOf(head, "upgrade") === undefined) return false
    this.#upgraded = new RequestBody(stream)
    this._read()
    return true
  }

  override _read(): void {
    if (this.#upgraded !== undefined) return this.#upgraded.read((chunk) => this.push(chunk ?? null))
    const { body } = this.#call
    if (!this.#begun || body === undefined) return
    body.read((chunk) => {
      if (this.destroyed) return
      if (!this.#chunked) {
        // Do not end the stream, which the server would treat as a client disconnect.
        if (chunk !== undefined) this.push(chunk)
      } else if (chunk === undefined) {
        this.#chunked = false
        this.push(Buffer.from(HttpText.lastChunk))
      } else this.push(Buffer.concat(this.#frame(chunk)))
    })
  }

  override _writev(writes: ReadonlyArray<{ readonly chunk: Buffer }>, done: Done): void {
    this.#idleTimer?.refresh()
    const chunks = writes.map(({ chunk }) => chunk)
    const size = chunks.reduce((sum, { length }) => sum + length, 0)
    this.#isLending = size >= lentBytes * chunks.length
    for (const chunk of this.#isLending ? chunks : [Buffer.concat(chunks, size)]) {
      const problem = this.#parser.push(chunk)
      if (problem === undefined) continue
      const mistake = new StackTraces.UsageError(problem)
      this.#settle.reject(mistake)
      return done(mistake)
    }
    if (this.#parser.isDone) {
      if (this.#parser.trailers !== undefined) this.#call.stream.end(HttpText.fields(this.#parser.trailers))
      this.#settle.resolve()
    }
    if (!this.#isBlocked) return done()
    // Calls share the gateway's connection, so the event that resumes this write may have another call's context.
    const scope = new AsyncResource("CallSocket")
    this.#resume = young(() =>
      scope.runInAsyncScope(() => {
        done()
        if (this.#isClosing) this.closeWhenSent()
      })
    )
  }

  override _final(done: Done): void {
    this.#close()
    done()
  }

  override _destroy(error: Error | null, done: Done): void {
    this.#close()
    clearTimeout(this.#idleTimer)
    const resume = this.#resume
    this.#resume = undefined
    resume?.()
    this.#call.body?.drop()
    this.#upgraded?.drop()
    done(error)
  }

  /** Emits `timeout` after `ms` without traffic. Zero disables the timeout. In the worker runtime, this method does
   * nothing. Deployed functions may depend on that. */
  setTimeout(ms: number, listener?: () => void): this {
    clearTimeout(this.#idleTimer)
    this.#idleTimer = undefined
    // The server sets a keep-alive timeout after each response, but this connection is never reused.
    if (!(ms > 0) || !isMainThread || this.#parser.isDone || this.destroyed) return this
    this.#idleTimer = setTimeout(() => this.emit("timeout"), Math.min(ms, maxTimerMs)).unref()
    return listener === undefined ? this : this.once("timeout", listener)
  }

  override push(chunk: Uint8Array | null): boolean {
    this.#idleTimer?.refresh()
    return super.push(chunk)
  }

  /** Apps call the following socket methods, which have no effect here. */
  setNoDelay(): this {
    return this
  }
  setKeepAlive(): this {
    return this
  }
  ref(): this {
    return this
  }
  unref(): this {
    return this
  }
  address(): object {
    return {}
  }
  destroySoon(): void {
    this.end(() => this.destroy())
  }

  /** Closes the socket once the response has been sent, and the server has finished its own cleanup. */
  closeWhenSent(): void {
    this.#isClosing = true
    if (this.#resume === undefined) setImmediate(() => this.destroy())
  }

  #close(): void {
    if (this.#parser.end()) this.#settle.resolve()
    else this.#settle.reject(new StackTraces.UsageError(HttpText.truncated))
  }

  get #isBlocked(): boolean {
    return !this.#call.stream.finished && (this.#lent > 0 || !(this.#hasCredit || this.#parser.isDone))
  }

  #onSent(): void {
    this.#lent--
    this.#continue()
  }

  /** Completes the pending write asynchronously, as a real socket would. `node:http` assumes that a write never
   * completes in the same tick. */
  #continue(): void {
    const resume = this.#resume
    if (resume === undefined || this.#isBlocked) return
    this.#resume = undefined
    setImmediate(resume)
  }
}
