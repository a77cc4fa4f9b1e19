/** A voter's memory of the leases that it granted.
 *
 * PURE. One lease per election, to one candidate at a time, by the voter's own clock. A voter that has just started may have
 * forgotten a lease, so it grants none for as long as one lasts. It keeps the highest fence too, so that later terms are above it.
 * Boundary: majorities are counted by `Ballot`. Invariants: L1, L2. */
import type { MemberId } from "../../swim/Member.ts"

/** What a candidate wants: to see who holds the lease, to hold it (longer), or to give it back. */
export type Wish = "look" | "hold" | "release"

export interface Ask {
  /** See `VoteBatch.electionId`. */
  readonly election: number
  /** One campaign of one process. */
  readonly candidate: number
  readonly wish: Wish
  /** The candidate's own time, ms; the answer repeats it. */
  readonly at: number
  /** The fence of the candidate's term, 0 as long as it has none. */
  readonly fence: number
}

export interface Answer {
  readonly candidate: number
  readonly at: number
  readonly granted: boolean
  /** The highest fence that this voter knows. */
  readonly fence: number
  /** Who holds the lease, if it is another candidate. */
  readonly holder?: MemberId
  /** For how long this voter grants nothing, ms. */
  readonly left: number
}

interface Lease {
  readonly candidate: number
  readonly holder: MemberId
  readonly at: number
  readonly until: number
  readonly fence: number
}

export interface Voter {
  readonly lease: number
  /** It grants nothing before this moment. */
  readonly silentUntil: number
  readonly leases: Map<number, Lease>
  /** The highest fence of all elections that were forgotten. */
  floor: number
}

/** Elections that a voter remembers; beyond that it forgets one that is over, or does not answer. */
export const maxElections = 1024

export const make = (options: { readonly lease: number; readonly now: number }): Voter => ({
  lease: options.lease,
  silentUntil: options.now + options.lease,
  leases: new Map(),
  floor: 0
})

/** Grants nothing. */
export const refuse = ({ at, candidate }: Ask): Answer => ({
  candidate,
  at,
  granted: false,
  fence: 0,
  left: 0
})

/** Judges what `from` asks; undefined when there is nothing to answer. */
export const judge = (
  self: Voter,
  ask: Ask,
  at: { readonly from: MemberId; readonly now: number }
): Answer | undefined => {
  const { from, now } = at
  const { candidate, election, wish } = ask
  const known = self.leases.get(election)
  const isHeld = known !== undefined && known.until > now
  const isOwn = known?.candidate === candidate
  if (isOwn && ask.at < known.at) return undefined // overtaken by what it asked later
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
  const lease = { candidate, holder: from, at: ask.at, until: now + self.lease, fence: Math.max(fence, ask.fence) }
  self.leases.set(election, lease)
  return { ...answer, granted: true, fence: lease.fence }
}

/** Share of a lease within which a member that has left notices it and ends its work. */
const parting = 0.25

/** `holder` said goodbye and cannot give its leases back any more: they end soon. */
export const left = (self: Voter, holder: MemberId, now: number): void => {
  for (const [election, known] of self.leases) {
    if (known.holder !== holder) continue
    self.leases.set(election, { ...known, until: Math.min(known.until, now + parting * self.lease) })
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
