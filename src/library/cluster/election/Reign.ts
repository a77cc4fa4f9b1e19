/** A reign is one node's term as master. Control messages carry it as a fencing token. PURE.
 *
 * Invariants: R1 (reigns are totally ordered). Reigns are compared by epoch, kind, the master's age, the master's ID
 * and then the remaining fields. The encoding preserves this order, because gossip compares two values byte by byte and
 * keeps the higher one. */
import * as Schema from "effect/Schema"
import * as Items from "../../swim/Items.ts"
import type { BootId, MemberId } from "../../swim/Member.ts"

/** The maximum size of an encoded reign, in bytes. */
export const maxBytes = 96
/** The maximum length of a master's name, in bytes. */
export const maxIdBytes = 63
/** The exclusive upper bound for epochs, boot IDs and start times. */
export const limit = 2 ** 48

/** How a reign began: with a handover (`granted`), with a majority vote of the witnesses (`witnessed`), or in any
 * other way (`plain`). */
export type Kind = "granted" | "witnessed" | "plain"

/** One process's term as master. A higher reign replaces a lower one, as ordered by `compare`. */
export interface Reign {
  /** Starts at 1 and increases with each reign. */
  readonly epoch: number
  /** The master. */
  readonly id: MemberId
  readonly bootId: BootId
  /** When the master's process started, in milliseconds since the Unix epoch. */
  readonly startedAt: number
  /** The previous reign; undefined for the first. */
  readonly predecessor: { readonly epoch: number; readonly bootId: BootId } | undefined
  /** How the reign began. */
  readonly kind: Kind
  /** How many witnesses supported the claim, at most 255. */
  readonly witnesses: number
}

/** The wire schema. Range checks would halve the codec's speed, so the schema omits them. Use `isValid` to validate a
 * decoded reign. */
/* oxlint-disable effecttsgo/schema-number */
export const Wire = Schema.Struct({
  epoch: Schema.Number,
  id: Schema.String.pipe(Schema.brand("MemberId")),
  bootId: Schema.Number,
  startedAt: Schema.Number,
  predecessor: Schema.UndefinedOr(Schema.Struct({ epoch: Schema.Number, bootId: Schema.Number })),
  kind: Schema.Literals(["granted", "witnessed", "plain"]),
  witnesses: Schema.Number
})
/* oxlint-enable effecttsgo/schema-number */

const encoder = new TextEncoder()
const decoder = new TextDecoder("utf-8", { fatal: false })
const kindRank: Readonly<Record<Kind, number>> = { plain: 0, witnessed: 1, granted: 2 }
const kinds: ReadonlyArray<Kind> = ["plain", "witnessed", "granted"]

const isCount = (n: number, below: number): boolean => Number.isInteger(n) && n >= 0 && n < below

/** Whether every field is within its range. */
export const isValid = (self: Reign): boolean => {
  const idBytes = encoder.encode(self.id)
  return isCount(self.epoch, limit) && self.epoch > 0 && isCount(self.bootId, limit) &&
    isCount(self.startedAt, limit) &&
    isCount(self.witnesses, 256) && idBytes.length > 0 && idBytes.length <= maxIdBytes && !idBytes.includes(0) &&
    decoder.decode(idBytes) === self.id &&
    (self.predecessor === undefined ||
      (isCount(self.predecessor.epoch, limit) && self.predecessor.epoch > 0 && isCount(self.predecessor.bootId, limit)))
}

const put48 = (bytes: Uint8Array, offset: number, value: number): number => {
  let rest = value
  for (let i = 5; i >= 0; i--) {
    bytes[offset + i] = rest % 256
    rest = Math.floor(rest / 256)
  }
  return offset + 6
}

const get48 = (bytes: Uint8Array, offset: number): number => {
  let value = 0
  for (let i = 0; i < 6; i++) value = value * 256 + (bytes[offset + i] ?? 0)
  return value
}

/** Encodes a reign so that higher reigns sort higher bytewise. The bits of the start time and ID are inverted, because
 * an earlier start time or a smaller ID makes a reign higher. The ID ends with 0xff, a byte that an inverted ID cannot
 * contain. */
export const toBytes = (self: Reign): Uint8Array => {
  const id = encoder.encode(self.id)
  const bytes = new Uint8Array(33 + id.length)
  let at = put48(bytes, 0, self.epoch)
  bytes[at++] = kindRank[self.kind]
  at = put48(bytes, at, limit - 1 - self.startedAt)
  for (const byte of id) bytes[at++] = 0xff - byte
  bytes[at++] = 0xff
  at = put48(bytes, at, self.bootId)
  bytes[at++] = self.witnesses
  at = put48(bytes, at, self.predecessor?.epoch ?? 0)
  put48(bytes, at, self.predecessor?.bootId ?? 0)
  return bytes
}

/** Decodes a reign, or returns undefined for invalid input. */
export const fromBytes = (bytes: Uint8Array): Reign | undefined => {
  const end = bytes.indexOf(0xff, 13)
  if (end < 0 || bytes.length !== end + 20 || bytes.length > maxBytes) return undefined
  const kind = kinds[bytes[6] ?? 255]
  if (kind === undefined) return undefined
  const predecessor = get48(bytes, end + 8)
  const predecessorBoot = get48(bytes, end + 14)
  if (predecessor === 0 && predecessorBoot !== 0) return undefined
  const reign: Reign = {
    epoch: get48(bytes, 0),
    kind,
    startedAt: limit - 1 - get48(bytes, 7),
    id: decoder.decode(bytes.subarray(13, end).map((byte) => 0xff - byte)) as MemberId,
    bootId: get48(bytes, end + 1),
    witnesses: bytes[end + 7] ?? 0,
    predecessor: predecessor === 0 ? undefined : { epoch: predecessor, bootId: predecessorBoot }
  }
  return isValid(reign) ? reign : undefined
}

/** Returns a positive number if `a` is the higher reign, a negative number if `b` is, and 0 if they are identical. */
export const compare = (a: Reign, b: Reign): number =>
  a.epoch - b.epoch ||
  kindRank[a.kind] - kindRank[b.kind] ||
  b.startedAt - a.startedAt ||
  (a.id === b.id ? 0 : Items.compare(encoder.encode(b.id), encoder.encode(a.id))) ||
  a.bootId - b.bootId ||
  a.witnesses - b.witnesses ||
  (a.predecessor?.epoch ?? 0) - (b.predecessor?.epoch ?? 0) ||
  (a.predecessor?.bootId ?? 0) - (b.predecessor?.bootId ?? 0)

/** Whether both are the same reign, or both undefined. */
export const equals = (a: Reign | undefined, b: Reign | undefined): boolean =>
  a === b || (a !== undefined && b !== undefined && compare(a, b) === 0)

/** Whether `a` is lower than `b`; undefined is lower than any reign. */
export const isLower = (a: Reign | undefined, b: Reign | undefined): boolean =>
  b !== undefined && (a === undefined || compare(a, b) < 0)

/** Returns the higher reign, treating undefined as the lowest. */
export const max = (a: Reign | undefined, b: Reign | undefined): Reign | undefined => isLower(a, b) ? b : a

/** Whether `self` directly follows `other`. */
export const isSuccessor = (self: Reign | undefined, other: Reign | undefined): boolean =>
  other !== undefined && self?.predecessor !== undefined && self.predecessor.epoch === other.epoch &&
  self.predecessor.bootId === other.bootId

/** Whether the given process is the reign's master. */
export const isHeldBy = (
  self: Reign | undefined,
  holder: { readonly id: MemberId; readonly bootId: BootId }
): boolean => self !== undefined && self.id === holder.id && self.bootId === holder.bootId
