/** The first bytes on every stream between nodes: who calls, for what, and which protocol. PURE.
 *
 * Job: magic, protocol range, kind of connection, cluster label, member, bootId, epoch of the reign and the
 * serializations the sender can speak, as one frame of at most 1 KiB; read incrementally and refused with a reason.
 * Boundary: only bytes. What a connection carries afterwards is its kind's business; who may call is decided by the
 * reader of the hello. */
import * as Option from "effect/Option"
import * as Result from "effect/Result"

/** The protocol versions that this release supports; a peer must share at least one. */
export const protocol = { min: 1, max: 1 } as const

/** What the connection is for: calls of the control plane, or invocations of functions. */
export type Kind = "control" | "data"

export interface Hello {
  readonly min: number
  readonly max: number
  readonly kind: Kind
  /** clusters with different labels never talk */
  readonly label: string
  readonly id: string
  readonly bootId: number
  /** epoch of the reign the sender obeys, 0 if none */
  readonly epoch: number
  /** RPC serializations in order of preference, or the one chosen in the answer */
  readonly serializations: ReadonlyArray<string>
  /** the service that is called, if it is one of the program's own and not the control plane */
  readonly service?: string
  /** set in an answer that refuses */
  readonly refused?: string
}

/** "SHOL" and the version of the hello's own frame. */
const magic = Uint8Array.of(0x53, 0x48, 0x4f, 0x4c, 1)
const headerBytes = magic.length + 2
const limitBytes = 1024

const isText = (value: unknown): value is string => typeof value === "string"

/** The text of a hello; undefined when it is none. Read by hand, for the gateway's thread loads as little as it can. */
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
  const { bootId, epoch, id, kind, label, max, min, refused, serializations, service }: {
    readonly [field: string]: unknown
  } = {
    ...value
  }
  return [min, max, bootId, epoch].every(Number.isSafeInteger) && (kind === "control" || kind === "data")
    && isText(label) && isText(id) && (refused === undefined || isText(refused)) &&
    (service === undefined || isText(service))
    && Array.isArray(serializations) && serializations.every(isText)
}

/** The frame of a hello. A hello of our own that is too large is a defect. */
export const toBytes = (hello: Hello): Uint8Array => {
  const body = new TextEncoder().encode(JSON.stringify(hello))
  if (body.length > limitBytes) throw new RangeError("the handshake exceeds 1 KiB; shorten the cluster label or node name")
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

/** Reads a hello from the bytes received so far: `None` while it is incomplete, a reason when it cannot be one. */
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

/** In what two hellos do not fit together. */
export type Mismatch = "label" | "protocol" | "kind" | "serialization"

export const mismatch = (own: Hello, theirs: Hello): Mismatch | undefined => {
  // a service is called by a member that knows its run from gossip, which has looked at the label
  if (own.service === undefined && own.label !== theirs.label) return "label"
  if (theirs.min > own.max || theirs.max < own.min) return "protocol"
  if (own.kind !== theirs.kind) return "kind"
  const speaks = own.kind === "data" || theirs.serializations.some((name) => own.serializations.includes(name))
  return speaks ? undefined : "serialization"
}

/** Why a node with `own` must refuse a peer with `theirs`, if it must. */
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
