/** The gateway's end of one call's stream, in memory. It enforces the call's timeout.
 *
 * Invariants: F1 (`reply` resolves, and the body ends or fails), M5 (an unread body holds back its function). */
import * as JobHeaders from "../../contract/protocol/JobHeaders.ts"
import * as CallError from "../../runtime/gateway/dispatch/CallError.ts"
import type * as Lifetime from "../../runtime/gateway/dispatch/Lifetime.ts"
import * as Hop from "../../runtime/gateway/forward/Hop.ts"
import * as ResponseHeadCache from "../../runtime/gateway/http/ResponseHeadCache.ts"
import * as Mux from "../../runtime/mux/Mux.ts"
import type { World } from "../World.ts"

export interface Options {
  readonly world: World
  readonly rules: Lifetime.Rules
  readonly onError: (message: string) => void
  readonly onEnd: () => void
}

const windowBytes = 1024 * 1024

export class MemoryCall {
  readonly stream: Mux.MuxStream
  /** Undefined if the call has failed without a response. */
  readonly reply: Promise<ResponseHeadCache.Head | undefined>
  failure: CallError.Reason | undefined
  /** Why the function did not start. */
  startError: string | undefined
  /** The exception that the function threw, or reported in its response. */
  exception: string | undefined
  readonly #options: Options
  readonly #reply = Promise.withResolvers<ResponseHeadCache.Head | undefined>()
  readonly #chunks: Array<Uint8Array> = []
  #bufferedBytes = 0
  #isConnection = false
  #cancelTimer: (() => void) | undefined
  #wake: (() => void) | undefined

  constructor(options: Options) {
    this.#options = options
    this.reply = this.#reply.promise
    this.#limit(options.rules.timeoutMs)
    this.stream = {
      ...Mux.makeNullStream(),
      head: (bytes) => this.#onHead(bytes),
      write: (chunk) => this.#onData(chunk),
      end: () => this.#finish(this.stream.headSent ? undefined : "bad-reply"),
      answer: ({ data, head }) => {
        this.#onHead(Buffer.from(head))
        this.#onData(Buffer.from(data))
        this.stream.end()
      },
      error: (code, message) => {
        if (!this.stream.finished) options.onError(message)
        if (!this.stream.finished && code === "handler-error") this.exception = message
        if (code === "start-failed") this.startError = message
        this.#finish(CallError.isReason(code) ? code : "handler-error")
      },
      cancel: () => this.#finish("crashed")
    }
  }

  /** Returns undefined once the body has ended or failed. */
  async read(): Promise<Uint8Array | undefined> {
    while (this.#chunks.length === 0 && !this.stream.finished) await new Promise<void>((wake) => this.#wake = wake)

    const chunk = this.#chunks.shift()
    const wasFull = this.#bufferedBytes >= windowBytes
    this.#bufferedBytes -= chunk?.length ?? 0
    if (wasFull && this.#bufferedBytes < windowBytes) this.stream.onWritable?.()
    return chunk
  }

  /** Ends the call, and aborts the handler's signal. */
  abort(reason: CallError.Reason): void {
    if (this.stream.finished) return
    this.#finish(reason)
    this.stream.onCancel?.()
  }

  #limit(ms: number): void {
    this.#cancelTimer?.()
    this.#cancelTimer = this.#options.world.after(ms, () => {
      this.#options.onError(`the call timed out after ${ms} ms`)
      this.abort("timeout")
    })
  }

  #onHead(bytes: Uint8Array): void {
    const decoded = Hop.decodeReplyHead(bytes)
    if (decoded === undefined || this.stream.finished) return this.abort("bad-reply")
    const head = ResponseHeadCache.of(decoded)
    const reported = decoded.headers.find(([name]) => name === JobHeaders.exception)
    this.exception = reported && JobHeaders.decodeException(reported[1])
    Object.assign(this.stream, { headSent: true })
    this.#reply.resolve(head)

    const { idleMs, streams } = this.#options.rules
    this.#isConnection = streams === "at-once" || streams === ResponseHeadCache.contentOf(head)
    if (this.#isConnection) this.#limit(idleMs)
  }

  #onData(chunk: Uint8Array): boolean {
    if (this.stream.finished || chunk.length === 0) return true
    if (this.#isConnection) this.#limit(this.#options.rules.idleMs)
    this.#chunks.push(new Uint8Array(chunk))
    this.#wake?.()
    return (this.#bufferedBytes += chunk.length) < windowBytes
  }

  #finish(failure: CallError.Reason | undefined): void {
    if (this.stream.finished) return
    Object.assign(this.stream, { finished: true })
    this.failure = failure
    this.#cancelTimer?.()
    this.#reply.resolve(undefined)
    this.#wake?.()
    this.#options.onEnd()
  }
}
