/** Compact frames for lookup requests and responses, interleaved with binary RPC frames. PURE.
 *
 *   length 2 | 1 | request u32 | live u32 | version                 request
 *   length 2 | 2 | request u32 | (length u8 | id | boot id u48)*  response
 *
 * The length is always a two-byte varint, and the next byte distinguishes these frames from regular ones. The regular
 * encoding is used for other response types, and for messages with non-ASCII text or numbers that do not fit. */
import * as Member from "../swim/Member.ts"

/** The RPC that these frames encode. */
export const tag = "ClusterQuery"

/** Asks which nodes have a warm instance of a function version. `live` is the number of routes that the requesting node
 * has registered with the master. The responding node uses it to detect that those routes are missing from its routing
 * table. */
export interface Lookup {
  readonly version: string
  readonly live: number
}

export interface Known {
  readonly _tag: "Known"
  readonly nodes: ReadonlyArray<{ readonly id: Member.MemberId; readonly bootId: number }>
}

/** A decoded request frame. */
export class RequestFrame {
  readonly request: number
  readonly lookUp: Lookup

  constructor(request: number, lookUp: Lookup) {
    this.request = request
    this.lookUp = lookUp
  }
}

export class ResponseFrame {
  readonly request: number
  readonly known: Known

  constructor(request: number, known: Known) {
    this.request = request
    this.known = known
  }
}

const requestKind = 1
const responseKind = 2
/** Two bytes for the length and one for the kind. */
const headBytes = 3
export const maxBytes = 2 ** 14 - 1

/** Checks whether the byte after the length prefix marks a lookup frame. */
export const isKind = (byte: number): boolean => byte === requestKind || byte === responseKind

const isU32 = (value: string | number): value is number => typeof value === "number" && value >>> 0 === value

/** Frames are sliced from a shared buffer, which is ten times faster than allocating each one. */
const slabBytes = 2 ** 15
let slab = new Uint8Array(0)
let used = 0

const take = (size: number): Uint8Array => {
  if (used + size > slab.length) {
    slab = new Uint8Array(slabBytes)
    used = 0
  }
  used += size
  return slab.subarray(used - size, used)
}

const begin = (kind: number, bodyBytes: number): Uint8Array | undefined => {
  const length = bodyBytes + 1
  if (length > maxBytes) return undefined
  const bytes = take(length + 2)
  bytes[0] = length & 0x7f | 0x80
  bytes[1] = length >> 7
  bytes[2] = kind
  return bytes
}

const writeU32 = (bytes: Uint8Array, at: number, value: number): number => {
  bytes[at] = value
  bytes[at + 1] = value >> 8
  bytes[at + 2] = value >> 16
  bytes[at + 3] = value >> 24
  return at + 4
}

const readU32 = (bytes: Uint8Array, at: number): number =>
  ((bytes[at] ?? 0) | (bytes[at + 1] ?? 0) << 8 | (bytes[at + 2] ?? 0) << 16 | (bytes[at + 3] ?? 0) << 24) >>> 0

/** Writes ASCII text and returns the end offset, or undefined if the text is not ASCII. */
const writeText = (bytes: Uint8Array, at: number, text: string): number | undefined => {
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i)
    if (code > 0x7f) return undefined
    bytes[at + i] = code
  }
  return at + text.length
}

const text = new TextDecoder()
const readText = (bytes: Uint8Array, from: number, to: number): string => text.decode(bytes.subarray(from, to))

export const encodeLookup = (request: string | number, { live, version }: Lookup): Uint8Array | undefined => {
  if (!isU32(request) || !isU32(live)) return undefined
  const bytes = begin(requestKind, 8 + version.length)
  if (bytes === undefined) return undefined
  const end = writeText(bytes, writeU32(bytes, writeU32(bytes, headBytes, request), live), version)
  return end === undefined ? undefined : bytes
}

export const encodeKnown = (request: string | number, { nodes }: Known): Uint8Array | undefined => {
  if (!isU32(request)) return undefined
  const bytes = begin(responseKind, nodes.reduce((sum, { id }) => sum + 7 + id.length, 4))
  if (bytes === undefined) return undefined
  let at = writeU32(bytes, headBytes, request)
  for (const { bootId, id } of nodes) {
    bytes[at] = id.length
    const end = id.length > Member.maxIdBytes ? undefined : writeText(bytes, at + 1, id)
    if (end === undefined) return undefined
    at = writeU32(bytes, end, bootId % 2 ** 32)
    const high = Math.floor(bootId / 2 ** 32)
    bytes[at++] = high
    bytes[at++] = high >> 8
  }
  return bytes
}

/** Decodes the frame between two offsets. Returns undefined if it is malformed. */
export const decode = (bytes: Uint8Array, from: number, to: number): RequestFrame | ResponseFrame | undefined => {
  const request = readU32(bytes, from + headBytes)
  let at = from + headBytes + 4
  if (bytes[from + 2] === requestKind) {
    if (at + 4 > to) return undefined
    return new RequestFrame(request, { version: readText(bytes, at + 4, to), live: readU32(bytes, at) })
  }
  if (at > to) return undefined
  const nodes: Array<Known["nodes"][number]> = []
  while (at < to) {
    const end = at + 1 + (bytes[at] ?? 0)
    if (end + 6 > to) return undefined
    const high = (bytes[end + 4] ?? 0) | (bytes[end + 5] ?? 0) << 8
    nodes.push({ id: Member.id(readText(bytes, at + 1, end)), bootId: high * 2 ** 32 + readU32(bytes, end) })
    at = end + 6
  }
  return new ResponseFrame(request, { _tag: "Known", nodes })
}
