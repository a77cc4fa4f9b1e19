/** Multiplexes streams over one connection, either between nodes or between a gateway and a worker. PURE.
 *
 * The client opens a stream and sends a head, data and an end. The server responds in the same way, adding a
 * trailer. The stream finishes when the server ends it, even if the client is still sending, or when either side
 * fails or cancels it.
 *
 * Flow control is per stream and direction: a sender may have `Window` bytes outstanding until the receiver calls
 * `consumed`. The code that owns the `Mux` handles sockets and timeouts. Stream callbacks must not throw, and must be
 * assigned in `onOpen` or right after `open`.
 *
 * Invariants: M5 (streams, windows and frames are bounded), F1 (every stream finishes exactly once on each side). */
import * as Frame from "./Frame.ts"
import { StreamTable } from "./StreamTable.ts"

/** Maximum unacknowledged bytes per stream and direction. */
export const Window = 256 * 1024
/** Default limit on concurrent streams per connection. */
export const MaxStreams = 1024
/** The stream limit for connections that carry calls. It is high enough for all of a node's calls and WebSockets. */
export const MaxCallStreams = 40_960

export type Role = "client" | "server"

/** A protocol violation by the peer. */
export type ProtocolError =
  | Frame.FrameError
  | "frame-parts"
  | "credit-exceeded"
  | "credit-overflow"
  | "stream-order"
  | "stream-unknown"
  | "too-many-streams"

export interface Options {
  readonly role: Role
  /** Writes chunks to the connection in order. The chunks must not be modified. */
  readonly write: (chunks: ReadonlyArray<Uint8Array>) => void
  /** Called when the client opens a stream. Assign the stream's callbacks here. */
  readonly onOpen?: (stream: MuxStream, head: Uint8Array) => void
  /** Called after a protocol violation has failed all streams with `broken`. The owner should close the connection. */
  readonly onBroken: (reason: ProtocolError) => void
  /** Called when output is first buffered, so that the owner can schedule `flush`. `isWhole` means that the output is a
   * complete message. Without this callback, output is flushed immediately, or at the end of the current `receive`. */
  readonly onPending?: (isWhole: boolean) => void
  /** Receives `Load` frames. Without this callback, a `Load` frame is a protocol violation. */
  readonly onLoad?: (payload: Uint8Array) => void
  readonly maxStreams?: number
}

/** A complete request or response as text. */
export interface TextMessage {
  readonly head: string
  readonly trailer: string
  readonly data: string
}

export interface MuxStream {
  readonly id: number
  /** Sends the response head. Only the server calls this, once, before any data. */
  head(bytes: Uint8Array): void
  /** Sends or queues data. Returns false if the window is exhausted, in which case wait for `onWritable`. */
  write(chunk: Uint8Array): boolean
  end(trailer?: Uint8Array): void
  /** Sends a complete response, using a single frame if the response is short. The client must run the same Shoal
   * release. */
  answer(reply: TextMessage): void
  error(code: string, message: string): void
  cancel(): void
  /** Acknowledges bytes received through `onData`. The peer stops sending once `Window` bytes are unacknowledged. */
  consumed(bytes: number): void
  /** Once true, callbacks no longer fire and writes are dropped. */
  readonly finished: boolean
  /** True once this side has sent its head. */
  readonly headSent?: boolean
  /** True if the peer's message arrived in one frame. In that case, `onData` and `onEnd` fire right after the head. */
  readonly isWhole: boolean
  onHead: ((head: Uint8Array) => void) | undefined
  onData: ((chunk: Uint8Array) => void) | undefined
  onEnd: ((trailer: Uint8Array) => void) | undefined
  onError: ((code: string, message: string) => void) | undefined
  onCancel: (() => void) | undefined
  onWritable: (() => void) | undefined
}

/** Creates a stream that discards writes and never responds. */
export const makeNullStream = (): MuxStream => ({
  id: 0,
  finished: false,
  isWhole: false,
  head: () => {},
  write: () => true,
  end: () => {},
  answer: () => {},
  error: () => {},
  cancel: () => {},
  consumed: () => {},
  onHead: undefined,
  onData: undefined,
  onEnd: undefined,
  onError: undefined,
  onCancel: undefined,
  onWritable: undefined
})

const nothing = new Uint8Array(0)
const encoder = new TextEncoder()
const decoder = new TextDecoder()
/** Payloads up to this size are copied next to their header. Larger ones are written as separate chunks. */
const CopyBytes = 4096
const ArenaBytes = 64 * 1024
/** Maximum length of a message sent as a single `Whole` frame. */
const WholeChars = 4096
/** Buffered output is flushed automatically at this size. */
const PendingBytes = 128 * 1024
const MaxErrorText = 4096
/** Received bytes are acknowledged in batches of this size, so small bodies need no `Credit` frames. */
const CreditStep = Window / 4

export class Mux {
  readonly #options: Options
  readonly #maxStreams: number
  readonly #streams = new StreamTable<Stream>()
  readonly #decoder = new Frame.Decoder()
  readonly #onFrame: Frame.OnFrame
  readonly #pongs: Array<{ readonly token: number; readonly done: () => void }> = []
  #lastId = 0
  /** The highest stream ID that has been flushed. */
  #sentId = 0
  #pingToken = 0
  #pongDue: number | undefined
  #answeredPing = false
  #closed = false
  #receiving = false
  #arena: Uint8Array = nothing
  #arenaStart = 0
  #arenaEnd = 0
  #chunks: Array<Uint8Array> = []
  #pending = 0
  #late = 0

  constructor(options: Options) {
    this.#options = options
    this.#maxStreams = options.maxStreams ?? MaxStreams
    this.#onFrame = (type, id, payload) => this.#frame(type, id, payload)
  }

  /** Number of open streams. */
  get inflight(): number {
    return this.#streams.size
  }

  /** Number of frames received for finished streams. These are expected after a cancellation or an early response. */
  get late(): number {
    return this.#late
  }

  get closed(): boolean {
    return this.#closed
  }

  /** Opens a stream. Returns undefined if the connection is closed or full, or the head is too large. Set `isWhole`
   * only if there is no body and the server runs the same release. */
  open(head: Uint8Array | string, isWhole = false): MuxStream | undefined {
    if (this.#closed || this.#streams.size >= this.#maxStreams || this.#lastId >= Frame.MaxStream) return undefined
    if (isWhole && typeof head === "string" && head.length <= WholeChars) {
      const stream = this.#opened()
      stream.sendRequest(head)
      return stream
    }
    const bytes = typeof head === "string" ? encoder.encode(head) : head
    if (bytes.length > Frame.MaxPayload) return undefined
    const stream = this.#opened()
    this.send(Frame.Head, stream.id, bytes)
    return stream
  }

  #opened(): Stream {
    const stream = new Stream(this, ++this.#lastId, "client")
    this.#streams.add(stream)
    return stream
  }

  /** Pings the peer. Returns false if the connection is closed or 64 pings are already pending. */
  ping(onPong: () => void): boolean {
    if (this.#closed || this.#pongs.length >= 64) return false
    this.#pingToken = (this.#pingToken + 1) >>> 0
    this.#pongs.push({ token: this.#pingToken, done: onPong })
    this.send(Frame.Ping, 0, Frame.encodeU32(this.#pingToken))
    return true
  }

  receive(chunk: Uint8Array): void {
    if (this.#closed) return
    this.#receiving = true
    const broken = this.#decoder.push(chunk, this.#onFrame)
    if (broken !== undefined) this.#break(broken)
    this.#answeredPing = false
    if (this.#pongDue !== undefined) {
      this.send(Frame.Pong, 0, Frame.encodeU32(this.#pongDue))
      this.#pongDue = undefined
    }
    this.#receiving = false
    if (this.#pending > 0 && this.#options.onPending === undefined) this.flush()
  }

  flush(): void {
    if (this.#pending === 0 || this.#closed) return
    this.#sentId = this.#lastId
    this.#sealArena()
    const chunks = this.#chunks
    this.#chunks = []
    this.#pending = 0
    this.#options.write(chunks)
  }

  /** Stops all I/O and fails every stream with `code`. A stream whose request was never flushed fails with the code in
   * `unsent` instead. The caller must close the socket. */
  closeAll(code: string, message: string = code, unsent: string = code): void {
    if (this.#closed) return
    // Buffered responses are still useful to the peer, but buffered requests are not.
    if (this.#options.role === "server") this.flush()
    this.#closed = true
    this.#decoder.stop()
    this.#pongs.length = 0
    for (const stream of this.#streams.takeAll()) stream.fail(stream.id > this.#sentId ? unsent : code, message)
  }

  /** Queues one frame on behalf of a stream. */
  send(type: Frame.Type, id: number, payload: Uint8Array): void {
    if (this.#closed) return
    const copied = payload.length <= CopyBytes
    const start = this.#reserve(Frame.HeaderBytes + (copied ? payload.length : 0))
    Frame.writeHeader(this.#arena, start, { type, stream: id, length: payload.length })
    this.#arenaEnd += Frame.HeaderBytes
    if (copied) {
      this.#arena.set(payload, this.#arenaEnd)
      this.#arenaEnd += payload.length
    } else {
      this.#sealArena()
      this.#chunks.push(payload)
    }
    this.#queued(Frame.HeaderBytes + payload.length, false)
  }

  /** Queues a complete message of at most `WholeChars` as one frame. */
  sendWhole(id: number, { data, head, trailer }: TextMessage): void {
    if (this.#closed) return
    const text = head + trailer + data
    const start = this.#reserve(Frame.HeaderBytes + Frame.PartsBytes + text.length * 3)
    const body = start + Frame.HeaderBytes + Frame.PartsBytes
    const { written } = encoder.encodeInto(text, this.#arena.subarray(body))
    const isAscii = written === text.length
    const length = Frame.PartsBytes + written
    Frame.writeHeader(this.#arena, start, { type: Frame.Whole, stream: id, length })
    Frame.writeU32(this.#arena, start + Frame.HeaderBytes, isAscii ? head.length : sizeOf(head))
    Frame.writeU32(this.#arena, start + Frame.HeaderBytes + 4, isAscii ? trailer.length : sizeOf(trailer))
    this.#arenaEnd = body + written
    this.#queued(Frame.HeaderBytes + length, true)
  }

  /** Ensures that the output buffer has `bytes` of contiguous free space, and returns the offset of that space. */
  #reserve(bytes: number): number {
    if (this.#arenaEnd + bytes > this.#arena.length) {
      this.#sealArena()
      this.#arena = new Uint8Array(ArenaBytes)
      this.#arenaStart = 0
      this.#arenaEnd = 0
    }
    return this.#arenaEnd
  }

  #queued(bytes: number, isWhole: boolean): void {
    const first = this.#pending === 0
    this.#pending += bytes
    if (this.#pending >= PendingBytes) this.flush()
    else if (this.#options.onPending !== undefined) {
      if (first) this.#options.onPending(isWhole)
    } else if (!this.#receiving) this.flush()
  }

  forget(stream: Stream): void {
    this.#streams.remove(stream)
  }

  #sealArena(): void {
    if (this.#arenaEnd === this.#arenaStart) return
    this.#chunks.push(this.#arena.subarray(this.#arenaStart, this.#arenaEnd))
    this.#arenaStart = this.#arenaEnd
  }

  #break(reason: ProtocolError): void {
    if (this.#closed) return
    this.closeAll("broken", reason)
    this.#options.onBroken(reason)
  }

  #frame(type: Frame.Type, id: number, payload: Uint8Array): void {
    if (this.#closed) return
    if (type === Frame.Ping) return this.#pinged(payload)
    if (type === Frame.Pong) return this.#pong(Frame.readU32(payload, 0))
    if (type === Frame.Load) return this.#options.onLoad ? this.#options.onLoad(payload) : this.#break("frame-type")
    const stream = this.#streams.get(id)
    if (stream !== undefined) {
      const broken = stream.accept(type, payload)
      if (broken !== undefined) this.#break(broken)
      return
    }
    if (this.#options.role === "server") {
      if (type === Frame.Head) return this.#accept(id, payload)
      if (type === Frame.Whole) return this.#acceptWhole(id, payload)
    }
    if (id > this.#lastId || id === 0) return this.#break("stream-unknown")
    this.#late++
  }

  #accept(id: number, head: Uint8Array, parts?: Frame.Parts): void {
    if (id <= this.#lastId) return this.#break("stream-order")
    if (this.#streams.size >= this.#maxStreams) return this.#break("too-many-streams")
    this.#lastId = id
    const stream = new Stream(this, id, "server")
    stream.isWhole = parts !== undefined
    this.#streams.add(stream)
    this.#options.onOpen?.(stream, head)
    if (parts !== undefined) stream.complete(parts)
  }

  #acceptWhole(id: number, payload: Uint8Array): void {
    const parts = Frame.readParts(payload)
    if (parts === undefined) this.#break("frame-parts")
    else this.#accept(id, parts.head, parts)
  }

  /** Answers the first ping in a chunk immediately, because handling later frames may block the event loop. If no pong
   * arrives, the peer therefore knows that the frames after its ping were not read. Further pings in the chunk share
   * one pong, so a flood of pings cannot fill the write queue. */
  #pinged(token: Uint8Array): void {
    if (this.#answeredPing) {
      this.#pongDue = Frame.readU32(token, 0)
      return
    }
    this.#answeredPing = true
    this.send(Frame.Pong, 0, token)
    this.flush()
  }

  #pong(token: number): void {
    const answered = this.#pongs.findIndex((pong) => pong.token === token)
    for (const pong of this.#pongs.splice(0, answered + 1)) pong.done()
  }
}

class Stream implements MuxStream {
  readonly id: number
  readonly #mux: Mux
  readonly #role: Role
  nextInBucket: Stream | undefined = undefined
  onHead: ((head: Uint8Array) => void) | undefined = undefined
  onData: ((chunk: Uint8Array) => void) | undefined = undefined
  onEnd: ((trailer: Uint8Array) => void) | undefined = undefined
  onError: ((code: string, message: string) => void) | undefined = undefined
  onCancel: (() => void) | undefined = undefined
  onWritable: (() => void) | undefined = undefined
  isWhole = false
  #finished = false
  #headSent: boolean
  #headReceived: boolean
  #endReceived = false
  #ended = false
  #endSent = false
  #trailer: Uint8Array = nothing
  #credit = Window
  #queue: Array<Uint8Array> | undefined
  #starved = false
  #allowance = Window
  #owed = 0

  constructor(mux: Mux, id: number, role: Role) {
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

  head(bytes: Uint8Array): void {
    if (this.#finished || this.#headSent) return
    if (bytes.length > Frame.MaxPayload) {
      return this.error("head-too-large", "the response headers are too large")
    }
    this.#headSent = true
    this.#mux.send(Frame.Head, this.id, bytes)
  }

  write(chunk: Uint8Array): boolean {
    if (this.#finished || this.#ended) return true
    if (!this.#headSent) this.head(nothing)
    if (chunk.length === 0) return !this.#starved
    if (this.#queue === undefined && chunk.length <= this.#credit) this.#data(chunk)
    else {
      this.#queue ??= []
      this.#queue.push(chunk)
      this.#drain()
    }
    this.#starved = this.#credit === 0 || this.#queue !== undefined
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
    // Cap the credit at the bytes received, so that a miscounting caller cannot overflow the peer's window.
    const grant = Math.min(this.#owed, Window - this.#allowance)
    this.#owed = 0
    if (grant <= 0) return
    this.#allowance += grant
    this.#mux.send(Frame.Credit, this.id, Frame.encodeU32(grant))
  }

  /** Handles an incoming frame. */
  accept(type: Frame.Type, payload: Uint8Array): ProtocolError | undefined {
    switch (type) {
      case Frame.Head:
        if (this.#headReceived) return "stream-order"
        this.#headReceived = true
        this.onHead?.(payload)
        return undefined
      case Frame.Data:
        if (!this.#headReceived || this.#endReceived || payload.length === 0) return "stream-order"
        if (payload.length > this.#allowance) return "credit-exceeded"
        this.#allowance -= payload.length
        this.onData?.(payload)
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

  #credited(bytes: number): ProtocolError | undefined {
    this.#credit += bytes
    if (this.#credit > Window) return "credit-overflow"
    this.#drain()
    if (this.#queue !== undefined || this.#finished) return undefined
    if (this.#ended) {
      this.#sendEnd()
    } else if (this.#starved && this.#credit > 0) {
      this.#starved = false
      this.onWritable?.()
    }
    return undefined
  }

  #drain(): void {
    const queue = this.#queue
    if (queue === undefined) return
    let taken = 0
    while (taken < queue.length && this.#credit > 0) {
      const chunk = queue[taken] ?? nothing
      if (chunk.length <= this.#credit) {
        this.#data(chunk)
        taken++
      } else {
        const part = this.#credit
        this.#data(chunk.subarray(0, part))
        queue[taken] = chunk.subarray(part)
      }
    }
    if (taken === queue.length) this.#queue = undefined
    else if (taken > 0) queue.splice(0, taken)
  }

  #data(chunk: Uint8Array): void {
    this.#credit -= chunk.length
    if (chunk.length <= Frame.DataBytes) return this.#mux.send(Frame.Data, this.id, chunk)
    for (let at = 0; at < chunk.length; at += Frame.DataBytes) {
      this.#mux.send(Frame.Data, this.id, chunk.subarray(at, at + Frame.DataBytes))
    }
  }

  #sendEnd(): void {
    if (this.#finished || this.#endSent) return
    this.#endSent = true
    this.#mux.send(Frame.End, this.id, this.#trailer)
    if (this.#role === "server") this.#finish()
  }

  #finish(): void {
    this.#finished = true
    this.#queue = undefined
    this.#mux.forget(this)
  }
}

const sizeOf = (text: string): number => encoder.encode(text).length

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
