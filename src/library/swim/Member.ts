/** A cluster member's identity, address and status. PURE.
 *
 * Invariants: M1 (`compareState` orders alive(i) < suspect(i) < dead(i) < left(i) < alive(i+1)). */
import type * as Brand from "effect/Brand"
import * as Schema from "effect/Schema"

/** A member's name: 1 to 128 bytes, unique within the cluster. Create one with `id`. */
export type MemberId = string & Brand.Brand<"MemberId">

/** A random number from 1 to 2^48 - 1 that changes each time the process starts. */
export type BootId = number

/** Identifies a member's process, from start to exit. */
export interface Run {
  readonly id: MemberId
  readonly bootId: BootId
}

/** The version of a member's state, starting at 0. Only the member itself increments it (invariant M2). */
export type Incarnation = number

/** A `suspect` member did not respond to a probe but can still prove that it is alive. A `dead` member is considered
 * to have failed. A member with the status `left` exited gracefully. */
export type Status = "alive" | "suspect" | "dead" | "left"

/** A socket address. The host must be an IP address, except for seeds, which may use host names. */
export interface Address {
  readonly host: string
  readonly port: number
}

/** The details that a member announces about itself. */
export interface Identity {
  readonly id: MemberId
  readonly bootId: BootId
  /** The start time in Unix milliseconds, adjusted if needed so that members sort in the order they joined. */
  readonly startedAt: number
  readonly address: Address
  /** The member's metadata, at most `maxMeta` bytes. */
  readonly meta: Uint8Array
}

/** Resolves a conflict between two live members with the same name. Returns a positive number if `self` keeps the name,
 * or a negative number if `other` does. If it returns 0, the older member keeps the name. All members must use the same
 * rule. */
export type Precedence = (self: Identity, other: Identity) => number

/** The local view of a member. */
export interface Member extends Identity {
  readonly incarnation: Incarnation
  readonly status: Status
}

/** The maximum size of member metadata, in bytes. */
export const maxMeta = 512
/** The maximum length of a member name, in bytes. */
export const maxIdBytes = 128
/** The maximum length of a host, in characters. */
export const maxHostBytes = 255
/** The largest valid boot ID. */
export const maxBootId = 2 ** 48 - 1

/** Schema for a member name. Does not validate its length. */
export const MemberIdSchema = Schema.String.pipe(Schema.brand("MemberId"))
/** Schema for a member status. */
export const StatusSchema = Schema.Literals(["alive", "suspect", "dead", "left"])

/** Brands a string as a member name without validating its length. */
export const id = (name: string): MemberId => name as MemberId

const ranks: Record<Status, number> = { alive: 0, suspect: 1, dead: 2, left: 3 }
const statuses: ReadonlyArray<Status> = ["alive", "suspect", "dead", "left"]

/** Returns the precedence of a status: alive 0, suspect 1, dead 2, left 3. */
export const rankOf = (status: Status): number => ranks[status]

/** The inverse of `rankOf`. */
export const statusOf = (rank: number): Status => statuses[rank & 3] ?? "alive"

/** The fields that `compareState` compares. */
export interface State {
  readonly incarnation: Incarnation
  readonly status: Status
}

/** Compares two states of the same process. Negative if `b` supersedes `a`, and 0 if they are equal. */
export const compareState = (a: State, b: State): number =>
  a.incarnation !== b.incarnation ? a.incarnation - b.incarnation : ranks[a.status] - ranks[b.status]

/** Orders processes by start time, then boot ID. Negative if `a` is older. */
export const compareRun = (
  a: { readonly startedAt: number; readonly bootId: BootId },
  b: { readonly startedAt: number; readonly bootId: BootId }
): number => a.startedAt !== b.startedAt ? a.startedAt - b.startedAt : a.bootId - b.bootId

/** Returns a deep copy of a member. */
export const copy = (member: Member): Member => ({
  id: member.id,
  bootId: member.bootId,
  startedAt: member.startedAt,
  address: { host: member.address.host, port: member.address.port },
  meta: member.meta.slice(),
  incarnation: member.incarnation,
  status: member.status
})

/** Whether two addresses are equal. Hosts are compared as strings, without resolving them. */
export const sameAddress = (a: Address, b: Address): boolean => a.port === b.port && a.host === b.host

/** Whether two byte arrays have the same contents. */
export const sameBytes = (a: Uint8Array, b: Uint8Array): boolean => {
  if (a === b) return true
  if (a.length !== b.length) return false
  for (let i = 0; i < a.length; i++) if (a[i] !== b[i]) return false
  return true
}

/** True for alive and suspect members: they are probed, receive gossip and count as members of the cluster. */
export const isActive = (status: Status): boolean => status === "alive" || status === "suspect"
