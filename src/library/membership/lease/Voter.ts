/** The voter's state machine, which grants one lease per election and tracks the highest fencing token. PURE.
 *
 * Leases are kept only in memory, so a restarted voter may have forgotten a lease that is still valid. It therefore
 * waits for one lease period before it grants any. Invariants: L1 (two leaders never run at once), L2 (each term has a
 * higher fence). */
import type { MemberId } from "../../swim/Member.ts"
import * as TextHash from "../../swim/TextHash.ts"

/** Hashes an election's key to a 48-bit ID. If two IDs collided, the elections would share a lease. One of them would
 * then have to wait for a leader, but neither could ever have two leaders. */
export const electionId = (key: string): number => TextHash.hash(key) * 2 ** 16 + (TextHash.hash(key, 1) >>> 16)

/** The request type: query the lease, acquire or renew it, or release it. */
export type LeaseAction = "look" | "hold" | "release"

export interface LeaseRequest {
  /** See `electionId`. */
  readonly election: number
  /** Identifies one process's campaign in this election. */
  readonly candidate: number
  readonly wish: LeaseAction
  /** The send time on the candidate's clock, in milliseconds. The response echoes this value. */
  readonly at: number
  /** The candidate's fencing token, or 0 if it has none yet. */
  readonly fence: number
}

/** Asks for more of a lease that the voter has granted, with the same fence. */
export type Renewal = Pick<LeaseRequest, "at" | "candidate" | "election">

export interface LeaseResponse {
  readonly candidate: number
  readonly at: number
  readonly granted: boolean
  /** The highest fencing token that this voter has seen. */
  readonly fence: number
  /** Set if another candidate holds the lease. */
  readonly holder?: MemberId
  /** Milliseconds until this voter can grant a lease. */
  readonly left: number
}

interface Lease {
  readonly candidate: number
  readonly holder: MemberId
  readonly at: number
  readonly until: number
  readonly fence: number
  /** The candidate that chose `fence`, if this voter knows. */
  readonly issuer: number | undefined
}

export interface Voter {
  readonly lease: number
  /** No lease is granted before this time. */
  readonly silentUntil: number
  readonly leases: Map<number, Lease>
  /** The highest fencing token of any election that was evicted from `leases`. */
  floor: number
}

/** The maximum number of elections that a voter tracks. At the limit, a request for a new election evicts an expired
 * lease. If no lease has expired, the request is ignored. */
export const maxElections = 1024

export const make = (options: { readonly lease: number; readonly now: number }): Voter => ({
  lease: options.lease,
  silentUntil: options.now + options.lease,
  leases: new Map(),
  floor: 0
})

export const refuse = ({ at, candidate }: LeaseRequest): LeaseResponse => ({
  candidate,
  at,
  granted: false,
  fence: 0,
  left: 0
})

/** Handles a lease request and returns the response, if any. */
export const judge = (
  self: Voter,
  ask: LeaseRequest,
  at: { readonly from: MemberId; readonly now: number }
): LeaseResponse | undefined => {
  const { from, now } = at
  const { candidate, election, wish } = ask
  const known = self.leases.get(election)
  const isHeld = known !== undefined && known.until > now
  const isOwn = known?.candidate === candidate
  if (isOwn && ask.at < known.at) return undefined // Out-of-order request.
  if (wish === "release") {
    if (isOwn) self.leases.set(election, { ...known, at: ask.at, until: Math.min(known.until, now) })
    return undefined
  }
  const fence = known?.fence ?? self.floor
  const answer = { ...refuse(ask), fence }
  if (isHeld && !isOwn) return { ...answer, holder: known.holder, left: known.until - now }
  if (now < self.silentUntil) return { ...answer, left: self.silentUntil - now }
  if (wish === "look") return answer
  if (known === undefined && !hasRoom(self, now)) return undefined

  const issuer = ask.fence > fence ? candidate : known?.issuer
  // A successor chooses its token before it has heard the voters, and must not share one with an earlier term.
  const isTaken = ask.fence === fence && issuer !== undefined && issuer !== candidate
  const highest = isTaken ? fence + 1 : Math.max(fence, ask.fence)
  const lease = { candidate, holder: from, at: ask.at, until: now + self.lease, fence: highest, issuer }
  self.leases.set(election, lease)
  return { ...answer, granted: true, fence: lease.fence }
}

/** Extends only an unbroken lease, so a renewal that arrives late cannot undo a release. */
export const renew = (self: Voter, { at, candidate, election }: Renewal, now: number): boolean => {
  const known = self.leases.get(election)
  if (known?.candidate !== candidate || known.until <= now || at < known.at) return false

  self.leases.set(election, { ...known, at, until: now + self.lease })
  return true
}

/** When a leader leaves the cluster, it gets this fraction of the lease duration to stop its work. */
const leaveFraction = 0.25

/** Shortens a member's leases after it leaves the cluster, because it can no longer release them itself. */
export const left = (self: Voter, holder: MemberId, now: number): void => {
  for (const [election, known] of self.leases) {
    if (known.holder !== holder) continue
    self.leases.set(election, { ...known, until: Math.min(known.until, now + leaveFraction * self.lease) })
  }
}

const hasRoom = (self: Voter, now: number): boolean => {
  if (self.leases.size < maxElections) return true
  for (const [election, { fence, until }] of self.leases) {
    if (until > now) continue
    self.floor = Math.max(self.floor, fence)
    self.leases.delete(election)
    return true
  }
  return false
}
