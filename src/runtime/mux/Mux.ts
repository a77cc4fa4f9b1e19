/** Multiplexes streams over one connection, either between nodes or between a gateway and a worker. PURE.
 *
 * The client opens a stream and sends a head, data and an end. The server responds in the same way, adding a
 * trailer. The stream finishes when the server ends it, even if the client is still sending, or when either side
 * fails or cancels it.
 *
 * This module frames and buffers the output, and routes incoming frames to their streams. The code that owns the `Mux`
 * handles sockets and timeouts.
 *
 * Invariants: M5 (streams, windows and frames are bounded), F1 (every stream finishes exactly once on each side). */
import type { MuxStream, StreamOwner, TextMessage } from "../../contract/protocol/MuxStream.ts"
import type { Allocator, Release } from "../../os/net/BufferLease.ts"
import * as Frame from "./Frame.ts"
import type { SendScheduler } from "./SendScheduler.ts"
import { type Role, Stream, type StreamError, WholeChars } from "./Stream.ts"
import { StreamTable } from "./StreamTable.ts"
import type { WindowTuner } from "./WindowTuner.ts"

export type { Release }
export { makeNullStream, type MuxStream, type StreamOwner } from "../../contract/protocol/MuxStream.ts"
export { type Role, Window } from "./Stream.ts"

/** Default limit on concurrent streams per connection. */
export const MaxStreams = 1024
/** The stream limit for connections that carry calls. It is high enough for all of a node's calls and WebSockets. */
export const MaxCallStreams = 40_960

/** A protocol violation by the peer. */
export type ProtocolError = Frame.FrameError | StreamError | "stream-unknown" | "too-many-streams"

export interface Options {
  readonly role: Role
  /** Writes chunks to the connection in order. The chunks must not be modified. `release` may be called once all of
   * them have been written. */
  readonly write: (chunks: ReadonlyArray<Uint8Array>, release?: Release) => void
  /** If set, `receive` only borrows its chunk, and large payloads arrive in reusable buffers. */
  readonly buffers?: Allocator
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
  /** Lets windows grow. Without it, they keep their initial size. */
  readonly tuner?: WindowTuner
  /** Makes streams take turns while the connection is congested. */
  readonly scheduler?: SendScheduler
}

const nothing = new Uint8Array(0)
const encoder = new TextEncoder()
/** Payloads up to this size are copied next to their header. Larger ones are written as separate chunks. */
const CopyBytes = 4096
const ArenaBytes = 64 * 1024
/** Buffered output is flushed automatically at this size. */
const PendingBytes = 128 * 1024
/** Buffered requests are flushed at this count, so that the peer works on them while this side prepares more. If each
 * side waited for the other's whole batch, only one of them would run at a time. */
const PendingStreams = 8

export class Mux {
  readonly tuner: WindowTuner | undefined
  readonly scheduler: SendScheduler | undefined
  readonly #options: Options
  readonly #maxStreams: number
  readonly #streams = new StreamTable<Stream>()
  readonly #decoder: Frame.Decoder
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
  #releases: Array<Release> | undefined
  #pending = 0
  #late = 0

  constructor(options: Options) {
    this.#options = options
    this.tuner = options.tuner
    this.scheduler = options.scheduler
    this.#maxStreams = options.maxStreams ?? MaxStreams
    this.#decoder = new Frame.Decoder(options.buffers)
    this.#onFrame = (type, id, payload, release) => this.#frame(type, id, payload, release)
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
    if (this.#lastId - this.#sentId >= PendingStreams) this.flush()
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

  /** Lists an owner's open streams, oldest first. */
  listStreams(owner: StreamOwner): ReadonlyArray<MuxStream> {
    return owner.inflight === 0 ? [] : this.#streams.list().filter((stream) => stream.owner === owner)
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
    const releases = this.#releases
    this.#chunks = []
    this.#releases = undefined
    this.#pending = 0
    this.#options.write(chunks, releases && ((error) => releases.forEach((release) => release(error))))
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
  send(type: Frame.Type, id: number, payload: Uint8Array, release?: Release): void {
    if (this.#closed) return
    // Wait for the write even if this payload is copied, because earlier frames may be views of the same buffer.
    if (release !== undefined) (this.#releases ??= []).push(release)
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
    this.tuner?.forget(stream.id)
    this.scheduler?.forget(stream)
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

  #frame(type: Frame.Type, id: number, payload: Uint8Array, release: Release | undefined): void {
    if (this.#closed) return
    if (type === Frame.Ping) {
      // Workers never ping, and one that did could fill the write queue by not reading the pongs.
      return this.#options.onLoad || payload.length > 4 ? this.#break("frame-type") : this.#pinged(payload)
    }
    if (type === Frame.Pong) return this.#pong(Frame.readU32(payload, 0))
    if (type === Frame.Load) return this.#options.onLoad ? this.#options.onLoad(payload) : this.#break("frame-type")
    const stream = this.#streams.get(id)
    if (stream !== undefined) {
      const broken = stream.owner?.run === undefined
        ? stream.accept(type, payload, release)
        : stream.owner.run(() => stream.accept(type, payload, release))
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

const sizeOf = (text: string): number => encoder.encode(text).length
