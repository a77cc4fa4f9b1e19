/** The frames that a binding and its gateway exchange after an HTTP upgrade. Apps bundle the client, so later releases
 * must keep accepting this protocol.
 *
 * Layout, big-endian: ID u32, head length u32, value length u32, the head as JSON, the value. A response has the ID of its
 * request, and responses may come in any order. A head may have a `token`, which replaces that of the connection.
 *
 * Invariants: M5 (a decoder allocates one frame at most, and a value only once its reader asks for it). */
import type * as Net from "node:net"
import { maxValueBytes } from "../../contract/protocol/KvLink.ts"
import { type Fields, smallBytes } from "./Operations.ts"

export const protocol = "shoal-kv/1"
export const accepted = `HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${protocol}\r\n\r\n`
export const noValue: Uint8Array = new Uint8Array(0)

const prefixBytes = 12

export interface Frame {
  readonly id: number
  /** JSON text. */
  readonly head: string
  readonly value: Uint8Array
}

/** Joins frames into few chunks, without copying large values. */
export const encode = (frames: ReadonlyArray<Frame>): ReadonlyArray<Uint8Array> => {
  let size = 0
  for (const { head, value } of frames) {
    size += prefixBytes + Buffer.byteLength(head) + (value.length > smallBytes ? 0 : value.length)
  }
  const bytes = Buffer.allocUnsafe(size)
  const chunks: Array<Uint8Array> = []
  let start = 0
  let at = 0
  for (const { head, id, value } of frames) {
    const headBytes = bytes.write(head, at + prefixBytes)
    bytes.writeUInt32BE(id, at)
    bytes.writeUInt32BE(headBytes, at + 4)
    bytes.writeUInt32BE(value.length, at + 8)
    at += prefixBytes + headBytes
    if (value.length > smallBytes) {
      chunks.push(bytes.subarray(start, at), value)
      start = at
    } else {
      bytes.set(value, at)
      at += value.length
    }
  }
  if (start < at) chunks.push(bytes.subarray(start))
  return chunks
}

/** `onWritten` runs once the frames have left the process, or the socket has failed. */
export const write = (socket: Net.Socket, frames: ReadonlyArray<Frame>, onWritten?: () => void): void =>
  encode(frames).forEach((chunk, at, { length }) => socket.write(chunk, at === length - 1 ? onWritten : undefined))

export interface Header {
  readonly id: number
  readonly fields: Fields
  /** The length of the value. */
  readonly size: number
}

const parseHead = (bytes: Buffer): Fields | undefined => {
  try {
    const fields: unknown = JSON.parse(bytes.toString())
    return typeof fields === "object" && fields !== null ? fields as Fields : undefined
  } catch {
    return undefined
  }
}

/** Reads a header and then its value, in turn. Each method returns undefined until enough input has arrived. */
export class Decoder {
  readonly #maxHeadBytes: number
  #input: Buffer = Buffer.alloc(0)
  #at = 0
  #prefix: Buffer | undefined
  #partial: Uint8Array | undefined
  #filled = 0

  constructor(maxHeadBytes: number) {
    this.#maxHeadBytes = maxHeadBytes
  }

  push(chunk: Buffer): void {
    this.#input = this.#at === this.#input.length ? chunk : Buffer.concat([this.#input.subarray(this.#at), chunk])
    this.#at = 0
  }

  readHeader(): Header | "malformed" | undefined {
    const prefix = this.#prefix ??= this.readBytes(prefixBytes)
    if (prefix === undefined) return undefined
    const headBytes = prefix.readUInt32BE(4)
    const size = prefix.readUInt32BE(8)
    if (headBytes > this.#maxHeadBytes || size > maxValueBytes) return "malformed"
    const head = this.readBytes(headBytes)
    if (head === undefined) return undefined
    this.#prefix = undefined
    const fields = parseHead(head)
    return fields === undefined ? "malformed" : { id: prefix.readUInt32BE(0), fields, size }
  }

  /** The value fills its own `ArrayBuffer`, so that it can be cloned or given away. */
  readValue(size: number): Uint8Array | undefined {
    if (size === 0) return noValue
    const value = this.#partial ??= new Uint8Array(size)
    const copied = this.#input.copy(value, this.#filled, this.#at)
    this.#at += copied
    this.#filled += copied
    if (this.#filled < size) return undefined
    this.#partial = undefined
    this.#filled = 0
    return value
  }

  /** Like `readValue`, but discards the bytes. */
  skipValue(size: number): Uint8Array | undefined {
    const skipped = Math.min(size - this.#filled, this.#input.length - this.#at)
    this.#at += skipped
    this.#filled += skipped
    if (this.#filled < size) return undefined
    this.#filled = 0
    return noValue
  }

  /** Like `readValue`, but may return a view of the input. */
  readBytes(size: number): Buffer | undefined {
    const available = this.#input.length - this.#at
    if (this.#filled === 0 && available >= size) return this.#input.subarray(this.#at, this.#at += size)
    const bytes = available === 0 ? undefined : this.readValue(size)
    return bytes && Buffer.from(bytes.buffer)
  }
}
