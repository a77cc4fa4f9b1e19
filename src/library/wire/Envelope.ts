/** The envelope around every datagram. It carries the supported protocol versions and a hash of the cluster label (the
 * label hint), and can encrypt the payload. PURE.
 *
 * "SE" | kind u8 | min u4, max u4 | label hint u32be                                          kind 0: payload follows
 *   ... | key hint u16be | nonce 12 | ciphertext | tag 16                                       kind 1: AES-GCM
 *
 * Encryption (see `membership/Sealing`) also authenticates the header and the full label. The label hint only keeps
 * clusters from mixing by accident and provides no security. Envelopes never nest. Invariants: M6 (no datagram exceeds
 * its budget). */
import * as Result from "effect/Result"
import * as Bytes from "./Bytes.ts"

/** The range of protocol versions that this release can read. It always writes version `min`. Version numbers must be
 * from 1 to 15. */
export const protocol: Range = { min: 1, max: 1 }

export interface Range {
  readonly min: number
  readonly max: number
}

export const nonceBytes = 12
export const tagBytes = 16
const headerBytes = 8
const sealedHeaderBytes = headerBytes + 2
/** The overhead of an unencrypted envelope, in bytes. */
export const clearOverhead = headerBytes
/** The overhead of an encrypted envelope, in bytes. */
export const sealedOverhead = sealedHeaderBytes + nonceBytes + tagBytes
const maxLabelBytes = 255

/** A cluster name with its encoded form and hash. */
export interface Label {
  readonly text: string
  readonly bytes: Uint8Array
  readonly hint: number
}

/** Creates a label, truncated to 255 bytes of UTF-8. */
export const label = (text: string): Label => {
  const bytes = new TextEncoder().encode(text).slice(0, maxLabelBytes)
  return { text, bytes, hint: fnv(bytes) }
}

/** 32-bit FNV-1a. Not cryptographically secure. */
const fnv = (bytes: Uint8Array): number => {
  let hash = 0x811c9dc5
  for (const byte of bytes) hash = Math.imul(hash ^ byte, 0x01000193)
  return hash >>> 0
}

export type Envelope = Clear | Sealed

export interface Clear {
  readonly _tag: "Clear"
  readonly payload: Uint8Array
}

/** All parts are views into the received bytes. */
export interface Sealed {
  readonly _tag: "Sealed"
  /** A hint for which key in the keyring to try first. */
  readonly key: number
  readonly header: Uint8Array
  readonly nonce: Uint8Array
  readonly ciphertext: Uint8Array
  readonly tag: Uint8Array
}

/** The reason an envelope was rejected. */
export type Refusal = "not-ours" | "unknown-version" | "unknown-envelope" | "other-label" | "truncated" | "too-large"

const maxBytes = 65_535

/** Parses an envelope without decrypting or copying it. */
export const parse = (bytes: Uint8Array, own: Label): Result.Result<Envelope, Refusal> => {
  if (bytes.length > maxBytes) return Result.fail("too-large")
  if (bytes.length < headerBytes || bytes[0] !== 0x53 || bytes[1] !== 0x45) return Result.fail("not-ours")
  const range = bytes[3] ?? 0
  const min = range >> 4
  const max = range & 15
  if (min < 1 || max < min || min > protocol.max || max < protocol.min) return Result.fail("unknown-version")
  if (read32(bytes, 4) !== own.hint) return Result.fail("other-label")
  const kind = bytes[2]
  if (kind === 0) return Result.succeed({ _tag: "Clear", payload: bytes.subarray(headerBytes) })
  if (kind !== 1) return Result.fail("unknown-envelope")
  if (bytes.length < sealedOverhead) return Result.fail("truncated")
  const text = sealedHeaderBytes + nonceBytes
  const tag = bytes.length - tagBytes
  return Result.succeed({
    _tag: "Sealed",
    key: ((bytes[headerBytes] ?? 0) << 8) | (bytes[headerBytes + 1] ?? 0),
    header: bytes.subarray(0, sealedHeaderBytes),
    nonce: bytes.subarray(sealedHeaderBytes, text),
    ciphertext: bytes.subarray(text, tag),
    tag: bytes.subarray(tag)
  })
}

const read32 = (bytes: Uint8Array, at: number): number =>
  (((bytes[at] ?? 0) << 24) | ((bytes[at + 1] ?? 0) << 16) | ((bytes[at + 2] ?? 0) << 8) | (bytes[at + 3] ?? 0)) >>> 0

/** Whether the payload itself starts with an envelope header. */
export const isNested = (payload: Uint8Array): boolean => payload[0] === 0x53 && payload[1] === 0x45

const header = (own: Label, kind: number, length: number): Uint8Array => {
  const bytes = new Uint8Array(length)
  bytes[0] = 0x53
  bytes[1] = 0x45
  bytes[2] = kind
  bytes[3] = (protocol.min << 4) | protocol.max
  new DataView(bytes.buffer).setUint32(4, own.hint)
  return bytes
}

/** Wraps a payload in an unencrypted envelope. */
export const clear = (own: Label, payload: Uint8Array): Uint8Array => {
  const bytes = header(own, 0, headerBytes + payload.length)
  bytes.set(payload, headerBytes)
  return bytes
}

/** The empty envelope that each side sends at the start of a stream. */
export const greeting = (own: Label): Uint8Array => header(own, 0, headerBytes)

export const greetingBytes = headerBytes

export const sealedHeader = (own: Label, key: number): Uint8Array => {
  const bytes = header(own, 1, sealedHeaderBytes)
  bytes[headerBytes] = key >> 8
  bytes[headerBytes + 1] = key & 0xff
  return bytes
}

/** Builds the additional authenticated data: the header followed by the full label. */
export const additional = (own: Label, head: Uint8Array): Uint8Array => Bytes.concat([head, own.bytes])

/** Assembles an encrypted envelope. */
export const sealed = (parts: Omit<Sealed, "_tag" | "key">): Uint8Array =>
  Bytes.concat([parts.header, parts.nonce, parts.ciphertext, parts.tag])
