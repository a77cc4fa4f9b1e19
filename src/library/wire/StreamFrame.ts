/** Stream framing: `length u32be | kind u8 | (length u16be | message)*`. Kind 0 carries messages, and kind 2 carries
 * compressed messages. Kind 1 marks the end of the sender's data, so transports need not support half-closed
 * connections. PURE.
 *
 * Decoding is incremental and never throws. Unreadable messages are skipped. If a frame declares a length above
 * `maxFrame`, the decoder fails permanently without buffering the frame. */
import type * as Message from "../swim/Message.ts"
import * as Bytes from "./Bytes.ts"
import type * as Codec from "./Codec.ts"
import type { Compression } from "./Compression.ts"
import * as MessageList from "./MessageList.ts"

export const maxFrame = 256 * 1024
/** The maximum number of unreadable messages per stream. The limit is high because a newer version of Shoal might send
 * one message of an unknown type for every member. */
const maxSkipped = 65_536
const head = 5
const kindMessages = 0
const kindEnd = 1
const kindCompressed = 2
/** Frames smaller than this many bytes are not worth compressing. */
const minCompressed = 4096
/** The maximum compression ratio, which stops a tiny frame from expanding into a huge amount of data. Frames that
 * would exceed the ratio are sent uncompressed. */
const maxRatio = 64

export interface StreamFrame {
  /** Set `compress` only if the peer has offered the same algorithm. */
  readonly encode: (messages: ReadonlyArray<Message.Message>, compress?: boolean) => Uint8Array
  readonly end: Uint8Array
  /** Creates a decoder that calls `skipped` for each unreadable message. */
  readonly decoder: (skipped?: (reason: string) => void) => Decoder
}

export interface Decoder {
  /** Appends the messages from all complete frames to `out`. Returns an error if the stream is corrupt. */
  readonly push: (chunk: Uint8Array, out: Array<Message.Message>) => string | undefined
  /** Whether the end frame has arrived. */
  readonly ended: boolean
}

/** Creates the framing. A decoder fails once its frames add up to more than `maxBytes` after decompression. */
export const make = (codec: Codec.Codec, compression?: Compression, maxBytes = Infinity): StreamFrame => ({
  encode: (messages, compress) => encode(codec, messages, compress === true ? compression : undefined),
  end: frame(kindEnd, []),
  decoder: (skipped) => new StreamDecoder(codec, compression, maxBytes, skipped)
})

const shrink = (plain: Uint8Array, compression: Compression | undefined): Uint8Array => {
  if (compression === undefined || plain.length < minCompressed) return plain
  const body = compression.compress(plain.subarray(head))
  if (head + body.length >= plain.length || body.length * maxRatio < plain.length) return plain
  const bytes = Bytes.concat([Uint8Array.of(0, 0, 0, 0, kindCompressed), body])
  new DataView(bytes.buffer).setUint32(0, 1 + body.length)
  return bytes
}

const frame = (kind: number, parts: ReadonlyArray<Uint8Array>): Uint8Array => {
  let size = 0
  for (const part of parts) size += 2 + part.length
  const bytes = new Uint8Array(head + size)
  const view = new DataView(bytes.buffer)
  view.setUint32(0, 1 + size)
  bytes[4] = kind
  let at = head
  for (const part of parts) {
    view.setUint16(at, part.length)
    bytes.set(part, at + 2)
    at += 2 + part.length
  }
  return bytes
}

/** Encodes messages into as many frames as needed. */
const encode = (
  codec: Codec.Codec,
  messages: ReadonlyArray<Message.Message>,
  compression?: Compression
): Uint8Array => {
  const frames: Array<Uint8Array> = []
  let parts: Array<Uint8Array> = []
  let size = 1
  for (const message of messages) {
    const part = codec.encode(message)
    if (size + 2 + part.length > maxFrame) {
      frames.push(shrink(frame(kindMessages, parts), compression))
      parts = []
      size = 1
    }
    parts.push(part)
    size += 2 + part.length
  }
  frames.push(shrink(frame(kindMessages, parts), compression))
  return frames.length === 1 ? frames[0] ?? Bytes.concat(frames) : Bytes.concat(frames)
}

class StreamDecoder implements Decoder {
  ended = false
  private broken: string | undefined
  private readonly codec: Codec.Codec
  private readonly compression: Compression | undefined
  private bytesLeft: number
  /** Holds the incomplete frame. The declared length cannot be trusted, so the buffer is not preallocated and grows
   * only as bytes arrive. */
  private buffer = new Uint8Array(256)
  private filled = 0
  private maxSkipped = maxSkipped
  private readonly skipped: (reason: string) => void

  constructor(
    codec: Codec.Codec,
    compression: Compression | undefined,
    maxBytes: number,
    skipped?: (reason: string) => void
  ) {
    this.codec = codec
    this.compression = compression
    this.bytesLeft = maxBytes
    this.skipped = (reason) => {
      this.maxSkipped--
      skipped?.(reason)
    }
  }

  push(chunk: Uint8Array, out: Array<Message.Message>): string | undefined {
    let at = 0
    while (at < chunk.length && this.broken === undefined) {
      const wanted = this.filled < 4 ? 4 : 4 + this.length()
      const take = Math.min(wanted - this.filled, chunk.length - at)
      this.append(chunk.subarray(at, at + take))
      at += take
      if (this.filled === 4) {
        const length = this.length()
        if (length < 1 || length > maxFrame) this.broken = "frame-too-large"
      } else if (this.filled > 4 && this.filled === 4 + this.length()) {
        this.broken = this.complete(out)
        this.filled = 0
      }
    }
    return this.broken
  }

  private complete(out: Array<Message.Message>): string | undefined {
    if (this.ended) return "frame-after-end"
    const kind = this.buffer[4]
    if (kind === kindEnd) {
      this.ended = true
      return undefined
    }
    const { compression, maxSkipped, skipped } = this
    let body: Uint8Array | undefined = this.buffer.subarray(head, this.filled)
    if (kind === kindCompressed && compression !== undefined) {
      body = compression.decompress(body, Math.min(maxFrame, body.length * maxRatio))
      if (body === undefined) return "malformed-compression"
    } else if (kind !== kindMessages) return "unknown-frame"
    this.bytesLeft -= body.length
    if (this.bytesLeft < 0) return "stream-too-large"
    return MessageList.decode(this.codec, body, { at: 0, out, max: maxFrame, maxSkipped, skipped })
  }

  private length(): number {
    return new DataView(this.buffer.buffer).getUint32(0)
  }

  private append(bytes: Uint8Array): void {
    if (this.filled + bytes.length > this.buffer.length) {
      const larger = new Uint8Array(Math.max(this.filled + bytes.length, this.buffer.length * 2))
      larger.set(this.buffer.subarray(0, this.filled))
      this.buffer = larger
    }
    this.buffer.set(bytes, this.filled)
    this.filled += bytes.length
  }
}
