/** The compression interface, and the format of compressed user messages. PURE. */
import * as Bytes from "./Bytes.ts"

/** A synchronous compression algorithm. Two members use it only if both offer the same `name`. */
export interface Compression {
  readonly name: string
  readonly compress: (bytes: Uint8Array) => Uint8Array
  /** Returns undefined if the input is corrupt. Stops and returns undefined as soon as the output exceeds `maxBytes`.
   * Never throws. */
  readonly decompress: (bytes: Uint8Array, maxBytes: number) => Uint8Array | undefined
}

const maxPayload = 16 * 1024
/** The prefix of a compressed payload. These bytes are not valid UTF-8, so JSON never starts with them. */
const marker = Uint8Array.of(0xff, 0x53, 0x5a)

/** Compresses a message payload. Returns undefined if compression is unavailable, or if the uncompressed payload is
 * larger than receivers accept. */
export const pack = (self: Compression | undefined, payload: Uint8Array): Uint8Array | undefined =>
  self === undefined || payload.length > maxPayload ? undefined : Bytes.concat([marker, self.compress(payload)])

/** Reverses `pack`. A payload that is not compressed or cannot be decompressed is returned unchanged, and the message's
 * schema then accepts or rejects it. */
export const unpack = (self: Compression | undefined, payload: Uint8Array): Uint8Array =>
  marker.every((byte, at) => payload[at] === byte)
    ? self?.decompress(payload.subarray(marker.length), maxPayload) ?? payload
    : payload
