/** A fast path for the most common messages: `Alive`, `Ping`, `Ack` and `Broadcast`. It produces and accepts exactly the
 * same bytes as the schema-based codec. For a message that it cannot handle, it returns `undefined` and the caller
 * falls back to that codec. PURE.
 *
 * Field headers are extracted from sample messages encoded with the schema. If a sample has an unexpected layout,
 * the fast path is disabled for that message type. */
import type { Mutable } from "effect/Types"
import * as Member from "../swim/Member.ts"
import type * as Message from "../swim/Message.ts"

/** A five-byte field header that holds the field name's hash and the wire type. */
interface FieldHeader {
  readonly word: number
  readonly last: number
}

/** The field headers of `Alive`, in wire order. */
interface AliveHeaders {
  readonly kind: FieldHeader
  readonly bootId: FieldHeader
  readonly address: FieldHeader
  readonly port: FieldHeader
  readonly host: FieldHeader
  readonly id: FieldHeader
  readonly startedAt: FieldHeader
  readonly meta: FieldHeader
  readonly incarnation: FieldHeader
}

/** Each field of this sample has a distinct one-byte value, so that we can verify its position in the encoded bytes. */
const sample: Message.Alive = {
  _tag: "Alive",
  id: Member.id("\u0001"),
  bootId: 2,
  startedAt: 3,
  address: { host: "\u0004", port: 5 },
  incarnation: 6,
  meta: Uint8Array.of(7)
}
const markBytes = 5
/** The byte that identifies the `SchemaBinary` layout in which every field has a header. */
const layout = 0x20

const wordAt = (bytes: Uint8Array, at: number): number =>
  (bytes[at] ?? 0) | ((bytes[at + 1] ?? 0) << 8) | ((bytes[at + 2] ?? 0) << 16) | ((bytes[at + 3] ?? 0) << 24)

/** Extracts field headers from an encoded sample. Returns `undefined` if the layout does not match `read`. */
const marksOf = <Marks>(
  bytes: Uint8Array,
  read: (mark: (...value: ReadonlyArray<number>) => FieldHeader) => Marks
): Marks | undefined => {
  let at = 2
  let fits = bytes[0] === bytes.length - 1 && bytes[1] === layout
  const marks = read((...value) => {
    const found: FieldHeader = { word: wordAt(bytes, at), last: bytes[at + 4] ?? 0 }
    at += markBytes
    for (const byte of value) if (bytes[at++] !== byte) fits = false
    return found
  })
  return fits && at === bytes.length ? marks : undefined
}

const aliveMarks = (encode: Encode): AliveHeaders | undefined =>
  marksOf(encode(sample), (mark) => ({
    kind: mark(),
    bootId: mark(2 * 2),
    address: mark(2 * markBytes + 3),
    port: mark(2 * 5),
    host: mark(1, 4),
    id: mark(1, 1),
    startedAt: mark(2 * 3),
    meta: mark(1, 7),
    incarnation: mark(2 * 6)
  }))

const pingMarks = (encode: Encode) =>
  marksOf(
    encode({ _tag: "Ping", seq: 1, target: Member.id("\u0002"), from: Member.id("\u0003"), bootId: 4, digest: 5 }),
    (mark) => ({
      kind: mark(),
      bootId: mark(2 * 4),
      target: mark(1, 2),
      from: mark(1, 3),
      seq: mark(2 * 1),
      digest: mark(2 * 5)
    })
  )

const ackMarks = (encode: Encode) =>
  marksOf(
    encode({ _tag: "Ack", seq: 1, digest: 2 }),
    (mark) => ({ kind: mark(), seq: mark(2 * 1), digest: mark(2 * 2) })
  )

const broadcastMarks = (encode: Encode) => {
  const text = { origin: Member.id("\u0001"), kind: "\u0002", key: "\u0003", payload: Uint8Array.of(4) }
  return marksOf(encode({ _tag: "Broadcast", ...text, bootId: 5, lane: 6, seq: 7, age: 8, toAll: true }), (mark) => ({
    kind: mark(),
    bootId: mark(2 * 5),
    age: mark(2 * 8),
    payload: mark(1, 4),
    key: mark(1, 3),
    lane: mark(2 * 6),
    seq: mark(2 * 7),
    name: mark(1, 2),
    origin: mark(1, 1),
    toAll: mark()
  }))
}

type Encode = (message: Message.Message) => Uint8Array

// --- reading

/** The read offset. Becomes a large negative number on the first mismatch. */
let at = 0
const mismatch = -(2 ** 29)

const expectHeader = (bytes: Uint8Array, { last, word }: FieldHeader): void => {
  if (wordAt(bytes, at) === word && bytes[at + 4] === last) at += markBytes
  else at = mismatch
}

/** Reads a varint length below 2^14. */
const length = (bytes: Uint8Array): number => {
  const low = bytes[at++] ?? 0
  if (low < 128) return low
  const high = bytes[at++] ?? 0
  if (high === 0 || high > 127) at = mismatch
  return (low & 127) + high * 128
}

/** Reads a zigzag varint from 0 to 2^48 - 1. */
const number = (bytes: Uint8Array): number => {
  let low = 0
  let high = 0
  let byte = 128
  let read = 0
  for (; byte > 127 && read < 4; read++) {
    byte = bytes[at + read] ?? 0
    low |= (byte & 127) << (7 * read)
  }
  for (; byte > 127 && read < 7; read++) {
    byte = bytes[at + read] ?? 0
    high |= (byte & 127) << (7 * (read - 4))
  }
  // Fall back if the value is negative, too large or not minimally encoded.
  const isOther = (low & 1) === 1 || byte > 127 || (byte === 0 && read > 1)
  at = isOther ? mismatch : at + read
  return high * 2 ** 27 + (low >>> 1)
}

/** Reads an ASCII string. For short strings this is faster than `TextDecoder`. */
const text = (bytes: Uint8Array): string => {
  const end = length(bytes) + at
  if (end > bytes.length) at = mismatch
  const byte = (i: number): number => bytes[i] ?? 128
  let out = ""
  let all = 0
  for (; at >= 0 && at + 4 <= end; at += 4) {
    const a = byte(at)
    const b = byte(at + 1)
    const c = byte(at + 2)
    const d = byte(at + 3)
    all |= a | b | c | d
    out += String.fromCharCode(a, b, c, d)
  }
  for (; at >= 0 && at < end; at++) {
    const a = byte(at)
    all |= a
    out += String.fromCharCode(a)
  }
  if (all > 127) at = mismatch
  return out
}

const blob = (bytes: Uint8Array): Uint8Array => {
  const size = length(bytes)
  at += size
  return bytes.slice(at - size, at)
}

const field = <A>(bytes: Uint8Array, header: FieldHeader, read: (bytes: Uint8Array) => A): A => {
  expectHeader(bytes, header)
  return read(bytes)
}

const isNext = (bytes: Uint8Array, { last, word }: FieldHeader): boolean =>
  wordAt(bytes, at) === word && bytes[at + 4] === last

const readAlive = (bytes: Uint8Array, marks: AliveHeaders): Message.Alive | undefined => {
  expectHeader(bytes, marks.kind)
  const bootId = field(bytes, marks.bootId, number)
  const size = field(bytes, marks.address, length)
  const end = at + size
  const port = field(bytes, marks.port, number)
  const host = field(bytes, marks.host, text)
  if (at !== end) return undefined
  const id = field(bytes, marks.id, text)
  const startedAt = field(bytes, marks.startedAt, number)
  const meta = field(bytes, marks.meta, blob)
  const incarnation = field(bytes, marks.incarnation, number)
  if (at !== bytes.length) return undefined
  return { _tag: "Alive", id: Member.id(id), bootId, startedAt, address: { host, port }, incarnation, meta }
}

const readPing = (
  bytes: Uint8Array,
  marks: NonNullable<ReturnType<typeof pingMarks>>
): Message.Ping | undefined => {
  expectHeader(bytes, marks.kind)
  const bootId = field(bytes, marks.bootId, number)
  const target = field(bytes, marks.target, text)
  const from = field(bytes, marks.from, text)
  const seq = field(bytes, marks.seq, number)
  const digest = field(bytes, marks.digest, number)
  if (at !== bytes.length) return undefined
  return { _tag: "Ping", seq, target: Member.id(target), from: Member.id(from), bootId, digest }
}

const readAck = (bytes: Uint8Array, marks: NonNullable<ReturnType<typeof ackMarks>>): Message.Message | undefined => {
  expectHeader(bytes, marks.kind)
  const seq = field(bytes, marks.seq, number)
  const digest = field(bytes, marks.digest, number)
  return at === bytes.length ? { _tag: "Ack", seq, digest } : undefined
}

const readBroadcast = (
  bytes: Uint8Array,
  marks: NonNullable<ReturnType<typeof broadcastMarks>>
): Message.Broadcast | undefined => {
  expectHeader(bytes, marks.kind)
  const bootId = field(bytes, marks.bootId, number)
  const age = isNext(bytes, marks.age) ? field(bytes, marks.age, number) : undefined
  const payload = field(bytes, marks.payload, blob)
  const key = field(bytes, marks.key, text)
  const lane = field(bytes, marks.lane, number)
  const seq = field(bytes, marks.seq, number)
  const kind = field(bytes, marks.name, text)
  const origin = Member.id(field(bytes, marks.origin, text))
  const message: Mutable<Message.Broadcast> = { _tag: "Broadcast", origin, bootId, lane, seq, kind, key, payload }
  if (age !== undefined) message.age = age
  if (at < bytes.length) message.toAll = field(bytes, marks.toAll, () => true)
  return at === bytes.length ? message : undefined
}

/** Creates a decoder that returns `undefined` for messages it cannot handle. */
export const reader = (encode: Encode): (bytes: Uint8Array) => Message.Message | undefined => {
  const alive = aliveMarks(encode)
  const ping = pingMarks(encode)
  const ack = ackMarks(encode)
  const broadcast = broadcastMarks(encode)
  return (bytes) => {
    at = 0
    const whole = length(bytes)
    if (at + whole !== bytes.length) return undefined
    if (bytes[at++] !== layout) return undefined
    if (alive !== undefined && isNext(bytes, alive.kind)) return readAlive(bytes, alive)
    if (ping !== undefined && isNext(bytes, ping.kind)) return readPing(bytes, ping)
    if (broadcast !== undefined && isNext(bytes, broadcast.kind)) return readBroadcast(bytes, broadcast)
    return ack !== undefined && isNext(bytes, ack.kind) ? readAck(bytes, ack) : undefined
  }
}

// --- writing

const bufferBytes = 1024
const written = new Uint8Array(bufferBytes)
/** The write offset. */
let end = 0

const isWritable = (value: number): boolean =>
  Number.isSafeInteger(value) && value < 2 ** 48 && (value > 0 || Object.is(value, 0))

const put = ({ last, word }: FieldHeader, value: number): void => {
  written[end] = word
  written[end + 1] = word >>> 8
  written[end + 2] = word >>> 16
  written[end + 3] = word >>> 24
  written[end + 4] = last
  end += markBytes
  let rest = 2 * value
  for (; rest > 127; rest = Math.floor(rest / 128)) written[end++] = (rest % 128) | 128
  written[end++] = rest
}

/** Writes a string field. Returns false if it is too long or not ASCII. */
const putText = (mark: FieldHeader, value: string): boolean => {
  if (value.length > 127) return false
  put(mark, 0)
  written[end - 1] = value.length
  let all = 0
  for (let i = 0; i < value.length; i++) {
    const code = value.charCodeAt(i)
    all |= code
    written[end++] = code
  }
  return all < 128
}

/** Returns a copy of the written message with its length prefix. */
const finish = (): Uint8Array => {
  const size = end - 1
  if (size > 127) {
    const long = new Uint8Array(end + 1)
    long[0] = (size & 127) | 128
    long[1] = size >> 7
    long.set(written.subarray(1, end), 2)
    return long
  }
  written[0] = size
  return written.slice(0, end)
}

const begin = ({ last, word }: FieldHeader): void => {
  written[1] = layout
  end = 2
  put({ last, word }, 0)
  end-- // the tag header has no value
}

/** Creates an encoder that returns `undefined` for messages it cannot handle. */
export const writer = (encode: Encode): (message: Message.Message) => Uint8Array | undefined => {
  const ping = pingMarks(encode)
  const ack = ackMarks(encode)
  return (message) => {
    if (message._tag === "Ack" && ack !== undefined) {
      if (!isWritable(message.seq) || !isWritable(message.digest)) return undefined
      begin(ack.kind)
      put(ack.seq, message.seq)
      put(ack.digest, message.digest)
      return finish()
    }
    if (message._tag !== "Ping" || ping === undefined) return undefined
    if (!isWritable(message.seq) || !isWritable(message.digest) || !isWritable(message.bootId)) return undefined
    begin(ping.kind)
    put(ping.bootId, message.bootId)
    if (!putText(ping.target, message.target) || !putText(ping.from, message.from)) return undefined
    put(ping.seq, message.seq)
    put(ping.digest, message.digest)
    return finish()
  }
}
