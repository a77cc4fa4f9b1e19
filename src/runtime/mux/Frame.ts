/** Encodes and decodes the frames of a `Mux` connection. The decoder accepts chunks of any size and never throws.
 * PURE.
 *
 * Layout, big-endian: version u8, type u8, stream ID u48, payload length u32, payload.
 *
 * Invariants: M5 (a decoder buffers at most one frame of `MaxPayload` bytes). */
import type { Allocator, Lease, Release } from "../../os/net/BufferLease.ts"

/** The frame format version. Receiving a frame with any other version closes the connection. */
export const Version = 1
export const HeaderBytes = 12
/** Maximum payload size in bytes. */
export const MaxPayload = 128 * 1024
/** Stream IDs have 48 bits, so a connection never runs out of them. */
export const MaxStream = 2 ** 48 - 1

export const Head = 1
export const Data = 2
export const End = 3
export const Cancel = 4
export const Error = 5
export const Credit = 6
export const Ping = 7
export const Pong = 8
/** A frame that combines `Head`, `Data` and `End`. It is used only between a gateway and its own workers, because they
 * are certain to run the same release. */
export const Whole = 9
/** A worker's load report to its gateway. It belongs to no stream. */
export const Load = 10
/** An interim response head, which may precede the final one. */
export const Hint = 11

export type Type =
  | typeof Head
  | typeof Data
  | typeof End
  | typeof Cancel
  | typeof Error
  | typeof Credit
  | typeof Ping
  | typeof Pong
  | typeof Whole
  | typeof Load
  | typeof Hint

/** Receives a frame. The receiver owns `payload`. */
export type OnFrame = (type: Type, stream: number, payload: Uint8Array, release?: Release) => void

const high = 2 ** 32
const nothing = new Uint8Array(0)

export interface Header {
  readonly type: Type
  readonly stream: number
  readonly length: number
}

export const writeU32 = (into: Uint8Array, offset: number, value: number): void => {
  into[offset] = value >>> 24
  into[offset + 1] = value >>> 16
  into[offset + 2] = value >>> 8
  into[offset + 3] = value
}

/** Writes a header at `offset`. The buffer must have room for `HeaderBytes`. */
export const writeHeader = (into: Uint8Array, offset: number, header: Header): void => {
  const { length, stream, type } = header
  const top = Math.floor(stream / high)
  into[offset] = Version
  into[offset + 1] = type
  into[offset + 2] = top >>> 8
  into[offset + 3] = top
  writeU32(into, offset + 4, stream)
  writeU32(into, offset + 8, length)
}

/** Encodes a frame into a new buffer. */
export const encode = (type: Type, stream: number, payload: Uint8Array = nothing): Uint8Array => {
  const bytes = new Uint8Array(HeaderBytes + payload.length)
  writeHeader(bytes, 0, { type, stream, length: payload.length })
  bytes.set(payload, HeaderBytes)
  return bytes
}

export const readU32 = (bytes: Uint8Array, offset: number): number =>
  (((bytes[offset] ?? 0) << 24) | ((bytes[offset + 1] ?? 0) << 16) | ((bytes[offset + 2] ?? 0) << 8)
    | (bytes[offset + 3] ?? 0)) >>> 0

export const encodeU32 = (value: number): Uint8Array =>
  Uint8Array.of(value >>> 24, (value >>> 16) & 255, (value >>> 8) & 255, value & 255)

/** The contents of a `Whole` frame. */
export interface Parts {
  readonly head: Uint8Array
  readonly trailer: Uint8Array
  readonly data: Uint8Array
}

/** Size of a `Whole` frame's prefix, which holds the head and trailer lengths. */
export const PartsBytes = 8

export const readParts = (payload: Uint8Array): Parts | undefined => {
  if (payload.length < PartsBytes) return undefined
  const head = PartsBytes + readU32(payload, 0)
  const trailer = head + readU32(payload, 4)
  return trailer > payload.length ? undefined : {
    head: payload.subarray(PartsBytes, head),
    trailer: payload.subarray(head, trailer),
    data: payload.subarray(trailer)
  }
}

/** A fatal decoding error. */
export type FrameError = "frame-version" | "frame-type" | "frame-size"

/** Without a pool, larger `Data` frames are delivered in pieces as they arrive, which avoids a copy. */
export const JoinedBytes = 16 * 1024

/** An incremental frame decoder. It must not be reused after returning an error.
 *
 * With a pool, every payload is a copy, so the caller may reuse its read buffer. Otherwise, payloads may be views. */
export class Decoder {
  readonly #pool: Allocator | undefined
  readonly #header = new Uint8Array(HeaderBytes)
  #headerFill = 0
  #payload: Lease | undefined
  /** The bytes of the current payload that have not arrived yet. */
  #missing = 0
  #type: Type = Head
  #stream = 0
  #length = 0
  #stopped = false

  constructor(pool?: Allocator) {
    this.#pool = pool
  }

  /** Discards all further input, including the rest of the current chunk. */
  stop(): void {
    this.#stopped = true
  }

  /** Consumes a chunk and calls `onFrame` for each complete frame. */
  push(chunk: Uint8Array, onFrame: OnFrame): FrameError | undefined {
    let offset = 0
    while (offset < chunk.length && !this.#stopped) {
      if (this.#missing > 0) {
        const piece = chunk.subarray(offset, offset + this.#missing)
        offset += piece.length
        this.#fill(piece, onFrame)
        continue
      }
      if (this.#headerFill === 0 && chunk.length - offset >= HeaderBytes) {
        const broken = this.#read(chunk, offset)
        if (broken !== undefined) return broken
        offset += HeaderBytes
      } else {
        const take = Math.min(HeaderBytes - this.#headerFill, chunk.length - offset)
        this.#header.set(chunk.subarray(offset, offset + take), this.#headerFill)
        this.#headerFill += take
        offset += take
        if (this.#headerFill < HeaderBytes) return undefined
        this.#headerFill = 0
        const broken = this.#read(this.#header, 0)
        if (broken !== undefined) return broken
      }
      this.#missing = this.#length
      if (this.#length === 0) onFrame(this.#type, this.#stream, nothing)
      else if (this.#pool !== undefined) this.#payload = this.#pool.take(this.#length)
      else if (chunk.length - offset < this.#length && (this.#type !== Data || this.#length <= JoinedBytes)) {
        this.#payload = { bytes: new Uint8Array(this.#length), release: undefined }
      }
    }
    return undefined
  }

  #fill(piece: Uint8Array, onFrame: OnFrame): void {
    const payload = this.#payload
    payload?.bytes.set(piece, this.#length - this.#missing)
    this.#missing -= piece.length
    if (payload === undefined) return onFrame(this.#type, this.#stream, piece)
    if (this.#missing > 0) return
    this.#payload = undefined
    onFrame(this.#type, this.#stream, payload.bytes, payload.release)
  }

  #read(bytes: Uint8Array, offset: number): FrameError | undefined {
    if (bytes[offset] !== Version) return "frame-version"
    const type = bytes[offset + 1] ?? 0
    if (!isType(type)) return "frame-type"
    this.#type = type
    this.#stream = ((bytes[offset + 2] ?? 0) * 256 + (bytes[offset + 3] ?? 0)) * high + readU32(bytes, offset + 4)
    this.#length = readU32(bytes, offset + 8)
    return this.#length > MaxPayload ? "frame-size" : undefined
  }
}

const isType = (type: number): type is Type => type >= Head && type <= Hint
