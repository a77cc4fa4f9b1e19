/** One call as a connection of its own to a `node:http` server in this thread.
 *
 * Job: the server parses the request and writes the answer as it does everywhere, so an app finds everything it knows:
 * `finish` and `close`, back pressure, an aborted request when the caller has gone.
 * Boundary: a stream, no socket of the system. What of a socket apps look at is here: the caller's address, whether the
 * connection is encrypted, and setters without an effect.
 * Invariants: F1 (`answered` settles when the answer is complete, or can no longer be). */
import { Duplex } from "node:stream"
import type { Call } from "../Call.ts"
import * as ResponseWriter from "../ResponseWriter.ts"
import * as StackTraces from "../StackTraces.ts"
import { Answer } from "./ResponseParser.ts"

type Done = (error?: Error | null) => void

const end = Buffer.from("0\r\n\r\n")

/** A request line with headers as it came, but for what the call says of the caller. */
const headOf = ({ head }: Call, chunked: boolean): Buffer => {
  const origin = head.origin === undefined ? undefined : URL.parse(head.origin)
  let text = `${head.method} ${head.url} HTTP/1.1\r\n`
  let host = origin?.host
  for (const [name, value] of head.headers) {
    if (name === "host") host ??= value
    else text += `${name}: ${value}\r\n`
  }
  text += `host: ${host ?? "function"}\r\n${chunked ? "transfer-encoding: chunked\r\n" : ""}\r\n`
  return Buffer.from(text, "latin1")
}

export class CallSocket extends Duplex {
  /** The answer is complete. */
  readonly answered: Promise<void>
  readonly encrypted: boolean
  readonly remoteAddress: string | undefined
  readonly remoteFamily: "IPv4" | "IPv6" | undefined
  readonly remotePort = 0
  readonly #call: Call
  readonly #answer: Answer
  readonly #settle: { readonly resolve: () => void; readonly reject: (error: unknown) => void }
  #chunked = false
  #begun = false
  #room = true
  #resume: Done | undefined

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
    this.#answer = new Answer(call.head.method, {
      onHead: (head) => call.stream.head(Buffer.from(JSON.stringify(head))),
      onData: (chunk) => {
        this.#room = call.stream.write(chunk)
      },
      onEnd: resolve
    })
    call.stream.onWritable = () => this.#writable()
    call.onAbort(() => this.destroy())
    // Its errors are those of the call: the server has its own listener, which comes and goes.
    this.on("error", () => {})
  }

  /** The answer's head was written. */
  get hasBegun(): boolean {
    return this.#answer.hasBegun
  }

  /** The app failed: the call does too, unless it was answered already. */
  fail(error: unknown): void {
    if (this.#answer.isDone) console.error(`the call was answered already: ${StackTraces.describe(error)}`)
    else this.#settle.reject(error)
  }

  /** Answers with what the app returned instead of writing it. */
  async reply(returned: unknown): Promise<void> {
    await ResponseWriter.send(this.#call, returned)
    this.#settle.resolve()
  }

  /** Sends the request. */
  async begin(): Promise<void> {
    const { body, head } = this.#call
    const isSized = head.headers.some(([name]) => name === "content-length")
    // Only a request that has a body is framed like one: apps tell by that whether there is something to parse.
    this.#chunked = !isSized && body !== undefined && await body.filled()
    this.push(headOf(this.#call, this.#chunked))
    this.#begun = true
    this._read()
  }

  override _read(): void {
    const { body } = this.#call
    if (!this.#begun || body === undefined) return
    body.read((chunk) => {
      if (this.destroyed) return
      if (!this.#chunked) {
        // A request has an end of its own; that of the connection would say that the caller has gone.
        if (chunk !== undefined) this.push(chunk)
      } else if (chunk === undefined) {
        this.#chunked = false
        this.push(end)
      } else this.push(Buffer.concat([Buffer.from(`${chunk.length.toString(16)}\r\n`), chunk, Buffer.from("\r\n")]))
    })
  }

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: Done): void {
    const wrong = this.#answer.push(chunk)
    if (wrong !== undefined) {
      const mistake = new StackTraces.Mistake(wrong)
      this.#settle.reject(mistake)
      return done(mistake)
    }
    if (this.#room || this.#answer.isDone) done()
    else this.#resume = done
  }

  override _writev(chunks: ReadonlyArray<{ readonly chunk: Buffer }>, done: Done): void {
    this._write(Buffer.concat(chunks.map(({ chunk }) => chunk)), "latin1", done)
  }

  override _final(done: Done): void {
    this.#close()
    done()
  }

  override _destroy(error: Error | null, done: Done): void {
    this.#close()
    this.#resume?.()
    this.#call.body?.drop()
    done(error)
  }

  /** What an app may set on a socket, and what has no meaning here. */
  setTimeout(): this {
    return this
  }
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

  #close(): void {
    if (this.#answer.end()) return
    this.#settle.reject(new StackTraces.Mistake("the app closed the connection before its answer was complete"))
  }

  /** In a turn of its own, as a socket of the system completes a write: the server counts on nothing being sent between a
   * write and the end of its tick. */
  #writable(): void {
    const resume = this.#resume
    this.#room = true
    this.#resume = undefined
    if (resume !== undefined) setImmediate(resume)
  }
}
