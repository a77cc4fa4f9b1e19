/** One stream of a `Mux`: the order of its frames, and its flow control. PURE. */
import type { MuxStream, StreamOwner, TextMessage } from "../../contract/protocol/MuxStream.ts"
import type { Release } from "../../os/net/BufferLease.ts"
import * as Frame from "./Frame.ts"
import { quantum, type SendScheduler } from "./SendScheduler.ts"
import { maxWindow, type WindowTuner } from "./WindowTuner.ts"

/** Maximum unacknowledged bytes per stream and direction, unless a `WindowTuner` raises it. */
export const Window = 256 * 1024
/** Maximum length of a message sent as a single `Whole` frame. */
export const WholeChars = 4096
/** Smaller response chunks are copied. While a slow client waits, a view would keep a much larger buffer alive. */
const ViewBytes = 1024
const MaxErrorText = 4096
/** Hints are not subject to flow control. */
const MaxHints = 8
const MaxHintBytes = 16 * 1024
/** Received bytes are acknowledged in batches of this size, so small bodies need no `Credit` frames. */
const CreditStep = Window / 4

export type Role = "client" | "server"

export type StreamError = "frame-parts" | "credit-exceeded" | "credit-overflow" | "stream-order"

/** The part of `Mux` that its streams use. */
interface Connection {
  readonly tuner: WindowTuner | undefined
  readonly scheduler: SendScheduler | undefined
  send(type: Frame.Type, id: number, payload: Uint8Array, release?: Release): void
  sendWhole(id: number, message: TextMessage): void
  forget(stream: Stream): void
}

const nothing = new Uint8Array(0)
const encoder = new TextEncoder()
const decoder = new TextDecoder()

export class Stream implements MuxStream {
  readonly id: number
  readonly #mux: Connection
  readonly #role: Role
  nextInBucket: Stream | undefined = undefined
  onHead: MuxStream["onHead"] = undefined
  onData: MuxStream["onData"] = undefined
  onEnd: ((trailer: Uint8Array) => void) | undefined = undefined
  onError: ((code: string, message: string) => void) | undefined = undefined
  onCancel: (() => void) | undefined = undefined
  onWritable: (() => void) | undefined = undefined
  isWhole = false
  owner: StreamOwner | undefined = undefined
  #finished = false
  #headSent: boolean
  #headReceived: boolean
  #endReceived = false
  #ended = false
  #endSent = false
  #trailer: Uint8Array = nothing
  #credit = Window
  #quantum = quantum
  #queue: Array<{ bytes: Uint8Array; readonly release: Release | undefined }> | undefined
  #starved = false
  #window = Window
  #allowance = Window
  #owed = 0
  #hints = 0

  constructor(mux: Connection, id: number, role: Role) {
    this.#mux = mux
    this.id = id
    this.#role = role
    this.#headSent = role === "client"
    this.#headReceived = role === "server"
  }

  get headSent(): boolean {
    return this.#headSent
  }

  get finished(): boolean {
    return this.#finished
  }

  /** How much data may be sent right now. */
  get #room(): number {
    return this.#mux.scheduler?.isCongested === true ? Math.min(this.#credit, this.#quantum) : this.#credit
  }

  assign(owner: StreamOwner): void {
    this.owner = owner
    owner.inflight++
  }

  head(bytes: Uint8Array): void {
    if (this.#finished || this.#headSent) return
    if (bytes.length > Frame.MaxPayload) {
      return this.error("head-too-large", "the response headers are too large")
    }
    this.#headSent = true
    this.#mux.send(Frame.Head, this.id, bytes)
  }

  hint(bytes: Uint8Array): void {
    if (!this.#finished && this.#admitsHint(bytes)) this.#mux.send(Frame.Hint, this.id, bytes)
  }

  #admitsHint({ length }: Uint8Array): boolean {
    return length <= MaxHintBytes && ++this.#hints <= MaxHints
  }

  write(chunk: Uint8Array, release?: Release): boolean {
    if (this.#finished || this.#ended) return true
    if (!this.#headSent) this.head(nothing)
    if (chunk.length === 0) return !this.#starved
    if (this.#queue === undefined && chunk.length <= this.#room) this.#data(chunk, release)
    else {
      this.#queue ??= []
      this.#queue.push({ bytes: chunk, release })
      this.#drain()
    }
    this.#starved = this.#room === 0 || this.#queue !== undefined
    return !this.#starved
  }

  end(trailer: Uint8Array = nothing): void {
    if (this.#finished || this.#ended) return
    if (!this.#headSent) this.head(nothing)
    this.#ended = true
    this.#trailer = trailer.length > Frame.MaxPayload ? nothing : trailer
    if (this.#queue === undefined) this.#sendEnd()
  }

  answer(reply: TextMessage): void {
    if (this.#finished || this.#ended) return
    if (!this.#headSent && reply.head.length + reply.trailer.length + reply.data.length <= WholeChars) {
      this.#mux.sendWhole(this.id, reply)
      return this.#finish()
    }
    this.head(encoder.encode(reply.head))
    this.write(encoder.encode(reply.data))
    this.end(encoder.encode(reply.trailer))
  }

  /** Sends a request that has no body. */
  sendRequest(head: string): void {
    this.#ended = this.#endSent = true
    this.#mux.sendWhole(this.id, { head, trailer: "", data: "" })
  }

  error(code: string, message: string): void {
    if (this.#finished) return
    const text = JSON.stringify({ code: code.slice(0, 64), message: message.slice(0, MaxErrorText) })
    this.#mux.send(Frame.Error, this.id, encoder.encode(text))
    this.#finish()
  }

  cancel(): void {
    if (this.#finished) return
    this.#mux.send(Frame.Cancel, this.id, nothing)
    this.#finish()
  }

  consumed(bytes: number): void {
    if (this.#finished || this.#endReceived) return
    this.#owed += bytes
    if (this.#owed < CreditStep) return
    const added = this.#mux.tuner?.grow(this.id, { bytes: this.#owed, window: this.#window }) ?? 0
    this.#window += added
    // Cap the credit at the bytes received, so that a miscounting caller cannot overflow the peer's window.
    const grant = Math.min(this.#owed + added, this.#window - this.#allowance)
    this.#owed = 0
    if (grant <= 0) return
    this.#allowance += grant
    this.#mux.send(Frame.Credit, this.id, Frame.encodeU32(grant))
  }

  /** Handles an incoming frame. */
  accept(type: Frame.Type, payload: Uint8Array, release?: Release): StreamError | undefined {
    switch (type) {
      case Frame.Head:
        if (this.#headReceived) return "stream-order"
        this.#headReceived = true
        this.onHead?.(payload)
        return undefined
      case Frame.Hint:
        if (this.#role === "server") return "stream-order"
        if (this.#admitsHint(payload)) this.onHead?.(payload, true)
        return undefined
      case Frame.Data:
        if (!this.#headReceived || this.#endReceived || payload.length === 0) return "stream-order"
        if (payload.length > this.#allowance) return "credit-exceeded"
        this.#allowance -= payload.length
        if (this.#role === "client" && payload.length < ViewBytes) this.onData?.(new Uint8Array(payload))
        else this.onData?.(payload, release)
        return undefined
      case Frame.End:
        if (!this.#headReceived || this.#endReceived) return "stream-order"
        this.#end(payload)
        return undefined
      case Frame.Whole: {
        const parts = Frame.readParts(payload)
        if (parts === undefined) return "frame-parts"
        if (this.#headReceived) return "stream-order"
        this.#headReceived = this.isWhole = true
        this.onHead?.(parts.head)
        this.complete(parts)
        return undefined
      }
      case Frame.Cancel:
        this.#finish()
        this.onCancel?.()
        return undefined
      case Frame.Error: {
        const { code, message } = readError(payload)
        this.#finish()
        this.onError?.(code, message)
        return undefined
      }
      default:
        return this.#credited(Frame.readU32(payload, 0))
    }
  }

  /** Delivers the body and trailer of a `Whole` frame. */
  complete({ data, trailer }: Frame.Parts): void {
    if (data.length > 0 && !this.#finished) this.onData?.(data)
    if (!this.#finished) this.#end(trailer)
  }

  #end(trailer: Uint8Array): void {
    this.#endReceived = true
    if (this.#role === "client") this.#finish()
    this.onEnd?.(trailer)
  }

  /** Fails the stream when its connection closes. */
  fail(code: string, message: string): void {
    if (this.#finished) return
    this.#finish()
    this.onError?.(code, message)
  }

  #credited(bytes: number): StreamError | undefined {
    this.#credit += bytes
    const { tuner } = this.#mux
    if (this.#credit > (tuner === undefined ? Window : maxWindow)) return "credit-overflow"
    tuner?.noteCredit()
    this.#resume()
    return undefined
  }

  takeTurn(): void {
    this.#quantum = quantum
    this.#resume()
  }

  #resume(): void {
    this.#drain()
    if (this.#queue !== undefined || this.#finished) return
    if (this.#ended) {
      this.#sendEnd()
    } else if (this.#starved && this.#room > 0) {
      this.#starved = false
      this.onWritable?.()
    }
  }

  #drain(): void {
    const queue = this.#queue
    if (queue === undefined) return
    let taken = 0
    for (const chunk of queue) {
      const { bytes, release } = chunk
      const room = this.#room
      if (room === 0) break
      if (bytes.length <= room) {
        this.#data(bytes, release)
        taken++
      } else {
        chunk.bytes = bytes.subarray(room)
        this.#data(bytes.subarray(0, room), undefined)
        break
      }
    }
    if (taken === queue.length) this.#queue = undefined
    else if (taken > 0) queue.splice(0, taken)
  }

  #data(chunk: Uint8Array, release: Release | undefined): void {
    const { scheduler } = this.#mux
    if (scheduler?.isCongested === true) {
      this.#quantum -= chunk.length
      scheduler.enqueue(this)
    }
    this.#credit -= chunk.length
    let rest = chunk
    for (; rest.length > Frame.MaxPayload; rest = rest.subarray(Frame.MaxPayload)) {
      this.#mux.send(Frame.Data, this.id, rest.subarray(0, Frame.MaxPayload))
    }
    this.#mux.send(Frame.Data, this.id, rest, release)
    scheduler?.sent(chunk.length)
  }

  #sendEnd(): void {
    if (this.#finished || this.#endSent) return
    this.#endSent = true
    this.#mux.send(Frame.End, this.id, this.#trailer)
    if (this.#role === "server") this.#finish()
  }

  #finish(): void {
    if (this.owner !== undefined && !this.#finished) this.owner.inflight--
    this.#finished = true
    this.#queue = undefined
    this.#mux.forget(this)
  }
}

const readError = (payload: Uint8Array): { readonly code: string; readonly message: string } => {
  try {
    const value: unknown = JSON.parse(decoder.decode(payload))
    if (typeof value === "object" && value !== null && "code" in value && "message" in value) {
      return { code: String(value.code), message: String(value.message) }
    }
  } catch {
    // Fall through to the generic error.
  }
  return { code: "unknown", message: "the peer sent an error message that could not be decoded" }
}
