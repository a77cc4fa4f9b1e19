/** The datagram format: `"SH" | version u8 | flags u8 | (length u16be | message)*`. No flags are defined yet. PURE.
 *
 * Each message is encoded separately, so its bytes can be cached and a packet's size can be computed exactly from the
 * sizes of its messages (M6). Decoding never throws. It skips unreadable messages, which may come from a newer
 * release. */
import type * as Message from "../swim/Message.ts"
import type * as Codec from "./Codec.ts"
import * as MessageList from "./MessageList.ts"
import { prefix } from "./MessageList.ts"

/** The version byte of a packet. */
export const version = 1
/** The size of the packet header, in bytes. */
export const overhead = 4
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
  const received: MessageList.Received = { messages: [], parts: [] }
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
  options: Pick<MessageList.Options, "out" | "received">
): string | undefined => {
  if (bytes.length < overhead || bytes[0] !== 0x53 || bytes[1] !== 0x48) return "not-ours"
  if (bytes[2] !== version) return "unknown-version"
  if (bytes[3] !== 0) return "unknown-flags"
  let first: string | undefined
  const skipped = (reason: string): void => {
    first ??= reason
  }
  const broken = MessageList.decode(codec, bytes, { at: overhead, maxSkipped, skipped, ...options })
  return first ?? broken
}
