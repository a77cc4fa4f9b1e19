/** Computes the exact size of a message in the binary codec without encoding the message. The fixed overhead of each
 * message type is measured once. With any other codec, each message is encoded and measured. PURE.
 *
 * Invariants: M6 (the `bytes` option checks these sizes against real datagrams). */
import type * as Message from "../../library/swim/Message.ts"
import * as Codec from "../../library/wire/Codec.ts"
import type * as Packet from "../../library/wire/Packet.ts"

type SizeOf = (message: Message.Message) => number

/** The size of a non-negative number, encoded as a zigzag varint or a double. */
const number = (value: number): number =>
  value < 64
    ? 1
    : value < 8192
    ? 2
    : value < 1_048_576
    ? 3
    : value < 134_217_728
    ? 4
    : value < 17_179_869_184
    ? 5
    : value < 2_199_023_255_552
    ? 6
    : value < 281_474_976_710_656
    ? 7
    : 8

/** The size of an optional number, including its field header. */
const optional = (value: number | undefined): number => value === undefined ? 0 : 5 + number(value)

const prefix = (length: number): number => length < 128 ? 1 : length < 16_384 ? 2 : 3

const bytes = (value: { readonly length: number }): number => value.length + prefix(value.length)

const isAscii = (text: string): boolean => {
  for (let i = 0; i < text.length; i++) if (text.charCodeAt(i) > 127) return false
  return true
}

const ascii = new Map<string, boolean>()

/** The size of an ASCII string, or NaN for any other string. */
const text = (value: string): number => {
  if (value.length <= 16) return isAscii(value) ? value.length + 1 : Number.NaN
  let plain = ascii.get(value)
  if (plain === undefined) {
    if (ascii.size > 100_000) ascii.clear()
    plain = isAscii(value)
    ascii.set(value, plain)
  }
  return plain ? bytes(value) : Number.NaN
}

/** The size of an address, or NaN if it might need a longer length prefix. */
const address = (value: { readonly host: string; readonly port: number }): number =>
  value.host.length > 64 ? Number.NaN : text(value.host) + number(value.port)

/** The variable part of a message's size, or NaN if it must be measured by encoding. */
const variable = (message: Message.Message): number => {
  switch (message._tag) {
    case "Ping":
      return number(message.seq) + text(message.target) + text(message.from) + number(message.bootId) +
        number(message.digest)
    case "PingReq":
      return number(message.seq) + text(message.target) + address(message.address) + text(message.from) +
        number(message.left)
    case "Ack":
      return number(message.seq) + number(message.digest)
    case "Nack":
      return number(message.seq)
    case "Alive":
      return text(message.id) + number(message.bootId) + number(message.startedAt) + address(message.address) +
        number(message.incarnation) + bytes(message.meta)
    case "State":
      return message.from !== undefined ?
        Number.NaN :
        text(message.id) + number(message.bootId) + number(message.startedAt) + address(message.address) +
        number(message.incarnation) + text(message.status) + number(message.age) + bytes(message.meta)
    case "Suspect":
    case "Dead":
    case "Ask":
      return text(message.id) + number(message.bootId) + number(message.incarnation) + text(message.from)
    case "Left":
      return text(message.id) + number(message.bootId) + number(message.incarnation)
    case "Broadcast":
      return text(message.origin) + number(message.bootId) + number(message.seq) + text(message.kind) +
        text(message.key) + bytes(message.payload) + optional(message.age) +
        (message.toAll === undefined ? 0 : Number.NaN)
    case "Have":
      return text(message.from) + text(message.origin) + number(message.bootId) + number(message.low) +
        number(message.head) + optional(message.next) + optional(message.startedAt)
    default:
      return Number.NaN
  }
}

/** Computes binary sizes, including the length prefix. */
const computed = (packet: Packet.Packet): SizeOf => {
  /** Fixed overhead by message type. */
  const constants = new Map<string, number>()
  /** `Alive` objects are forwarded unchanged, so their sizes are worth caching. */
  const introductions = new WeakMap<Message.Message, number>()
  const partPrefix = packet.sizeOf({ _tag: "Who" }) - Codec.binary.encode({ _tag: "Who" }).length
  const compute: SizeOf = (message) => {
    const part = variable(message)
    if (!(part >= 0)) return packet.sizeOf(message)
    let constant = constants.get(message._tag)
    if (constant === undefined) {
      const whole = packet.sizeOf(message) - partPrefix
      constant = whole - prefix(whole - prefix(whole)) - part
      constants.set(message._tag, constant)
    }
    const inner = constant + part
    return partPrefix + prefix(inner) + inner
  }
  return (message) => {
    if (message._tag !== "Alive") return compute(message)
    let size = introductions.get(message)
    if (size === undefined) {
      size = compute(message)
      introductions.set(message, size)
    }
    return size
  }
}

export const make = (codec: Codec.Codec, packet: Packet.Packet): SizeOf =>
  codec.name === Codec.binary.name ? computed(packet) : packet.sizeOf
