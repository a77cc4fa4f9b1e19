/** The candidate's state machine in a gossip election. During a partition, each side elects a member, and the lease
 * decides which of them acts. PURE.
 *
 * The member with the highest claim leads for as long as it is alive or suspect. When the leader is gone, the other
 * members claim leadership, oldest first. A claim succeeds if no higher claim appears within the `settle` period. If a
 * leader's process is paused, another member may take over in the meantime, so the paused leader steps down when it
 * resumes. */
import * as Fence from "../../membership/lease/Fence.ts"
import type { BootId } from "../../swim/Member.ts"
import * as Claim from "./Claim.ts"

export interface Observation {
  /** Monotonic time in milliseconds. */
  readonly now: number
  /** Wall clock time in milliseconds, which also advances while the machine is suspended. */
  readonly wall: number
  /** The highest known claim. */
  readonly claim: Claim.Claim | undefined
  /** Whether the claim's holder is alive or suspect. */
  readonly isHeld: boolean
  /** The number of active members, including this one. */
  readonly members: number
  readonly older: number
  /** Whether this member holds the election's lease. */
  readonly hasLease?: boolean
}

export interface Candidate {
  readonly bootId: BootId
  readonly settle: number
  now: number
  wall: number
  /** The earliest time at which this member may claim leadership. */
  listens: number
  vacantSince: number | undefined
  seen: Claim.Claim | undefined
  own: { readonly claim: Claim.Claim; readonly at: number } | undefined
  /** Set while this member leads. */
  fence: number | undefined
  /** Set if the claim could not be published because all gossip items are in use. */
  refused: boolean
}

/** A member abandons its claim if its process is paused for more than this many milliseconds. A shorter pause is safe,
 * because it is too brief for the other members to declare this member dead. */
export const maxPause = 2000
/** The delay between successive candidates, in milliseconds. */
const spacing = 200
const maxTurns = 5
/** Each time the cluster grows by this factor, a claim must wait for one more `settle` period. */
const settleBase = 32

export const make = (options: {
  readonly bootId: BootId
  readonly settle: number
  readonly now: number
  readonly wall: number
}): Candidate => ({
  ...options,
  listens: options.now + options.settle,
  vacantSince: undefined,
  seen: undefined,
  own: undefined,
  fence: undefined,
  refused: false
})

const settleFor = (self: Candidate, members: number): number =>
  self.settle * Math.max(1, Math.ceil(Math.log(members) / Math.log(settleBase)))

/** Advances the candidate and returns a claim to publish, if any. */
export const step = (self: Candidate, observation: Observation): Claim.Claim | undefined => {
  const { claim, now } = observation
  const settle = settleFor(self, observation.members)
  const still = Math.max(now - self.now, observation.wall - self.wall)
  self.now = now
  self.wall = observation.wall
  if (still > maxPause) {
    self.own = undefined
    self.listens = Math.max(self.listens, now + settle)
  }
  self.fence = undefined
  if (self.own !== undefined) {
    const { at, claim: own } = self.own
    if (observation.hasLease === true) return defend(self, self.own, observation)
    if (!Claim.isHigher(claim, own)) return stand(self, Claim.isHigher(own, claim), now >= at + settle)
    self.own = undefined
    self.listens = now + settle // Make at most one claim per settle period.
  }
  return follow(self, observation, settle)
}

/** A higher claim than the lease holder's comes from a side without a majority, and must not displace it. */
const defend = (
  self: Candidate,
  own: NonNullable<Candidate["own"]>,
  { claim, wall }: Observation
): Claim.Claim | undefined => {
  const fence = Fence.next({ known: claim?.fence ?? 0, bootId: self.bootId, wall })
  const isOutbid = Claim.isHigher(claim, own.claim) && Fence.isValid(fence)
  self.own = isOutbid ? { ...own, claim: { ...own.claim, fence } } : own
  self.fence = self.own.claim.fence
  return isOutbid ? self.own.claim : undefined
}

/** Handles the case where this member has the highest claim. */
const stand = (self: Candidate, isMissing: boolean, isSettled: boolean): Claim.Claim | undefined => {
  if (!isSettled || self.own === undefined) return undefined
  self.refused = isMissing
  if (!isMissing) self.fence = self.own.claim.fence
  return isMissing ? self.own.claim : undefined
}

/** Handles the case where this member has no active claim. */
const follow = (self: Candidate, observation: Observation, settle: number): Claim.Claim | undefined => {
  const { claim, isHeld, now, older, wall } = observation
  if (claim !== undefined && claim.bootId !== self.bootId && !claim.resigned) {
    // The claimant may appear dead or unknown until gossip catches up.
    if (Claim.isHigher(claim, self.seen)) self.listens = Math.max(self.listens, now + settle)
    self.seen = claim
    if (isHeld) {
      self.vacantSince = undefined
      return undefined
    }
  }
  self.vacantSince ??= now
  if (now < Math.max(self.listens, self.vacantSince + Math.min(older, maxTurns) * spacing)) return undefined
  const fence = Fence.next({ known: claim?.fence ?? 0, bootId: self.bootId, wall })
  if (!Fence.isValid(fence)) return undefined
  const own = { fence, bootId: self.bootId, resigned: false }
  self.own = { claim: own, at: now }
  return own
}

/** Returns the value that withdraws this member's claim, if it has one. */
export const resignation = (self: Candidate): Claim.Claim | undefined =>
  self.own === undefined ? undefined : { ...self.own.claim, resigned: true }
