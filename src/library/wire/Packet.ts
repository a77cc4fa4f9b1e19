/** The datagram format: `"SH" | version u8 | flags u8 | (length u16be | message)*`. No flags are defined yet. PURE.
 *
 * Each message is encoded separately, so its bytes can be cached and a packet's size can be computed exactly from the
 * sizes of its messages (M6). Decoding never throws. It skips unreadable messages, which may come from a newer
 * release. */
import * as Result from "effect/Result"
import type * as Message from "../swim/Message.ts"
import type * as Codec from "./Codec.ts"

/** The version byte of a packet. */
export const version = 1
/** The size of the packet header, in bytes. */
export const overhead = 4
const prefix = 2
const maxParts = 1024
/** The maximum number of unreadable messages per packet. There is a limit because rejecting a message takes about ten
 * times as long as decoding a valid one. */
const maxSkipped = 64

/** Encodes and decodes datagrams. */
export interface Packet {
  /** The size of the packet header, in bytes. */
  readonly overhead: number
  /** Returns a message's size in bytes, including its length prefix. */
  readonly sizeOf: (message: Message.Message) => number
  readonly encode: (messages: ReadonlyArray<Message.Message>) => Uint8Array
  /** Appends the valid messages to `out` and returns the first error, if any. Never throws. */
  readonly decode: (bytes: Uint8Array, out: Array<Message.Message>) => string | undefined
}

/** A base class whose constructor returns its argument. This lets a subclass add private fields to an existing
 * object. */
class Carrier {
  constructor(message: Message.Message) {
    return message
  }
}

/** Caches a message's bytes in a private field on the message. A `WeakMap` would cause enough extra garbage collection
 * to double the cost of handling a packet. `owner` is the encoder that produced the bytes. */
class Encoded extends Carrier {
  #owner: Packet
  #bytes: Uint8Array

  constructor(message: Message.Message, owner: Packet, bytes: Uint8Array) {
    super(message)
    this.#owner = owner
    this.#bytes = bytes
  }

  static keep(message: Message.Message, owner: Packet, bytes: Uint8Array): void {
    const carrier: object = message
    if (#owner in carrier) {
      carrier.#owner = owner
      carrier.#bytes = bytes
    } else new Encoded(message, owner, bytes)
  }

  static of(message: Message.Message, owner: Packet): Uint8Array | undefined {
    const carrier: object = message
    return #owner in carrier && carrier.#owner === owner ? carrier.#bytes : undefined
  }
}

/** Creates a packet encoder and decoder that uses `codec` for each message. */
export const make = (codec: Codec.Codec): Packet => {
  // Keep the current packet's bytes so that forwarded messages need not be encoded again.
  const received: Received = { messages: [], parts: [] }
  const part = (message: Message.Message): Uint8Array => {
    const known = Encoded.of(message, self)
    if (known !== undefined) return known
    const index = received.messages.indexOf(message)
    const bytes = index < 0 ? codec.encode(message) : received.parts[index] ?? codec.encode(message)
    Encoded.keep(message, self, bytes)
    return bytes
  }
  const self: Packet = {
    overhead,
    sizeOf: (message) => prefix + part(message).length,
    encode: (messages) => encode(messages.map(part)),
    decode: (bytes, out) => {
      received.messages.length = 0
      received.parts.length = 0
      return decode(codec, bytes, { out, received })
    }
  }
  return self
}

const encode = (parts: ReadonlyArray<Uint8Array>): Uint8Array => {
  let size = overhead
  for (const bytes of parts) size += prefix + bytes.length
  const packet = new Uint8Array(size)
  packet[0] = 0x53
  packet[1] = 0x48
  packet[2] = version
  packet[3] = 0
  let at = overhead
  for (const bytes of parts) {
    packet[at] = bytes.length >> 8
    packet[at + 1] = bytes.length & 0xff
    packet.set(bytes, at + prefix)
    at += prefix + bytes.length
  }
  return packet
}

const decode = (
  codec: Codec.Codec,
  bytes: Uint8Array,
  options: Pick<Parts, "out" | "received">
): string | undefined => {
  if (bytes.length < overhead || bytes[0] !== 0x53 || bytes[1] !== 0x48) return "not-ours"
  if (bytes[2] !== version) return "unknown-version"
  if (bytes[3] !== 0) return "unknown-flags"
  let first: string | undefined
  const skipped = (reason: string): void => {
    first ??= reason
  }
  const broken = parts(codec, bytes, { at: overhead, maxSkipped, skipped, ...options })
  return first ?? broken
}

interface Parts {
  readonly at: number
  readonly out: Array<Message.Message>
  readonly max?: number
  readonly received?: Received
  /** How many unreadable messages to tolerate. Defaults to 0. */
  readonly maxSkipped?: number
  /** Called with the reason for each skipped message. */
  readonly skipped?: (reason: string) => void
}

/** The forwardable messages in the current packet, with their bytes. */
interface Received {
  readonly messages: Array<Message.Message>
  readonly parts: Array<Uint8Array>
}

const maxCached = 64

/** Whether members forward this type of message unchanged. */
const isForwarded = ({ _tag }: Message.Message): boolean => _tag === "Alive" || _tag === "Broadcast"

/** Decodes length-prefixed messages starting at `at`. Returns an error if it has to stop early.
 * @internal */
export const parts = (
  codec: Codec.Codec,
  bytes: Uint8Array,
  options: Parts
): string | undefined => {
  let at = options.at
  let skips = 0
  for (let count = 0; at < bytes.length; count++) {
    if (count >= (options.max ?? maxParts)) return "too-many-parts"
    if (at + prefix > bytes.length) return "truncated"
    const length = ((bytes[at] ?? 0) << 8) | (bytes[at + 1] ?? 0)
    at += prefix
    if (at + length > bytes.length) return "truncated"
    const part = bytes.subarray(at, at + length)
    const decoded = codec.decode(part)
    at += length
    if (Result.isFailure(decoded)) {
      if (skips++ >= (options.maxSkipped ?? 0)) return decoded.failure
      options.skipped?.(decoded.failure)
      continue
    }
    const { received } = options
    if (received !== undefined && received.parts.length < maxCached && isForwarded(decoded.success)) {
      received.messages.push(decoded.success)
      received.parts.push(part)
    }
    options.out.push(decoded.success)
  }
  return undefined
}
