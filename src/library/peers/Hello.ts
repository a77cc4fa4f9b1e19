/** The handshake that opens every RPC and data connection. Each side sends a hello of up to 1 KiB with its identity,
 * cluster label, protocol versions and serializations. PURE. */
import * as Option from "effect/Option"
import * as Result from "effect/Result"

/** The protocol versions that this release supports. A peer must support at least one of them. */
export const protocol = { min: 1, max: 1 } as const

/** Whether the connection carries RPCs or function invocations. */
export type Kind = "control" | "data"

export interface Hello {
  readonly min: number
  readonly max: number
  readonly kind: Kind
  /** The cluster label. Nodes with different labels reject each other. */
  readonly label: string
  readonly id: string
  readonly bootId: number
  /** The epoch of the master that the sender follows, or 0 if there is none. */
  readonly epoch: number
  /** The client lists its RPC serializations in order of preference, and the server responds with its choice. */
  readonly serializations: ReadonlyArray<string>
  /** The application service to call. Absent for control plane connections. */
  readonly service?: string
  /** The largest flow control window that the sender accepts on a data connection. Absent for other kinds. */
  readonly window?: number
  /** Why the server rejected the connection. Absent if the server accepted it. */
  readonly refused?: string
}

/** "SHOL", followed by the version of the frame format. */
const magic = Uint8Array.of(0x53, 0x48, 0x4f, 0x4c, 1)
const headerBytes = magic.length + 2
const limitBytes = 1024

const isText = (value: unknown): value is string => typeof value === "string"

/** Parses a hello, or returns undefined if it is invalid. Validates by hand, so that the gateway thread does not have
 * to load Schema. */
const decode = (text: string): Hello | undefined => {
  try {
    const value: unknown = JSON.parse(text)
    return isHello(value) ? value : undefined
  } catch {
    return undefined
  }
}

const isHello = (value: unknown): value is Hello => {
  if (typeof value !== "object" || value === null) return false
  const { bootId, epoch, id, kind, label, max, min, refused, serializations, service, window = 0 }: {
    readonly [field: string]: unknown
  } = {
    ...value
  }
  return [min, max, bootId, epoch, window].every(Number.isSafeInteger) && (kind === "control" || kind === "data")
    && isText(label) && isText(id) && (refused === undefined || isText(refused)) &&
    (service === undefined || isText(service))
    && Array.isArray(serializations) && serializations.every(isText)
}

/** Encodes a hello. Throws if it exceeds 1 KiB. */
export const toBytes = (hello: Hello): Uint8Array => {
  const body = new TextEncoder().encode(JSON.stringify(hello))
  if (body.length > limitBytes) {
    throw new RangeError("the handshake exceeds 1 KiB; shorten the cluster label or node name")
  }
  const bytes = new Uint8Array(headerBytes + body.length)
  bytes.set(magic)
  bytes[magic.length] = body.length >> 8
  bytes[magic.length + 1] = body.length & 0xff
  bytes.set(body, headerBytes)
  return bytes
}

/** A hello and the bytes that came after it. */
export interface Read {
  readonly hello: Hello
  readonly rest: Uint8Array
}

/** Reads a hello from the bytes received so far. Returns `None` if it is incomplete, and fails with a reason if it
 * is invalid. */
export const read = (bytes: Uint8Array): Result.Result<Option.Option<Read>, string> => {
  const compared = Math.min(bytes.length, magic.length)
  for (let i = 0; i < compared; i++) {
    if (bytes[i] !== magic[i]) return Result.fail("not a shoal peer")
  }
  const high = bytes[magic.length]
  const low = bytes[magic.length + 1]
  if (high === undefined || low === undefined) return Result.succeed(Option.none())
  const size = (high << 8) | low
  if (size > limitBytes) return Result.fail("hello too large")
  if (bytes.length < headerBytes + size) return Result.succeed(Option.none())
  const hello = decode(new TextDecoder().decode(bytes.subarray(headerBytes, headerBytes + size)))
  if (hello === undefined) return Result.fail("malformed hello")
  return Result.succeed(Option.some({ hello, rest: bytes.subarray(headerBytes + size) }))
}

/** The field that makes two hellos incompatible. */
export type Mismatch = "label" | "protocol" | "kind" | "serialization"

export const mismatch = (own: Hello, theirs: Hello): Mismatch | undefined => {
  // Callers of an application service find its server through gossip, and gossip has already checked the label.
  if (own.service === undefined && own.label !== theirs.label) return "label"
  if (theirs.min > own.max || theirs.max < own.min) return "protocol"
  if (own.kind !== theirs.kind) return "kind"
  const speaks = own.kind === "data" || theirs.serializations.some((name) => own.serializations.includes(name))
  return speaks ? undefined : "serialization"
}

/** Returns the reason to reject a peer, or undefined if the hellos are compatible. */
export const refusal = (own: Hello, theirs: Hello): string | undefined => {
  if (theirs.refused !== undefined) return theirs.refused
  switch (mismatch(own, theirs)) {
    case "label":
      return "other cluster label"
    case "protocol":
      return `no common protocol version: ${own.min}-${own.max} here, ${theirs.min}-${theirs.max} there`
    case "kind":
      return `expected a ${own.kind} connection`
    case "serialization":
      return "no common serialization"
    case undefined:
      return undefined
  }
}
