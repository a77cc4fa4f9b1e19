/** The state machine of a candidate for a lease, whether its voters are a fixed list or follow the membership. PURE.
 *
 * A member leads while it holds leases from a majority of voters. The member measures each lease from the moment it
 * sent the request. It steps down before the lease expires, which allows for 5% clock drift and gives its work time to
 * stop. The oldest member campaigns first, but never displaces an existing leader. Invariants: L1 (two leaders never
 * run at once), L2 (each term has a higher fence). */
import type { MemberId } from "../../swim/Member.ts"
import * as TextHash from "../../swim/TextHash.ts"
import * as Fence from "./Fence.ts"
import type { LeaseAction, LeaseResponse } from "./Voter.ts"

/** A voter's latest response, with times on the local clock. */
interface Vote {
  readonly heard: number
  /** When the lease from this voter expires. */
  readonly until: number
  /** When the request that it granted was sent. */
  readonly grantedAt: number
  /** The highest fencing token known to the voter. */
  readonly fence: number
  /** When the voter can next grant a lease. */
  readonly freeAt: number
  readonly holder: MemberId | undefined
}

export interface Ballot {
  readonly candidate: number
  voters: ReadonlyArray<MemberId>
  /** Whether some of the voters are enough. */
  hasQuorum: (isPresent: (voter: MemberId) => boolean) => boolean
  /** The lease duration in milliseconds, as measured by the voters. */
  readonly lease: number
  readonly votes: Map<MemberId, Vote>
  /** The voters whose settings differ from this member's, with the time of each voter's last response. */
  readonly others: Map<MemberId, number>
  state: "follows" | "asks" | "leads"
  /** When a leader's term ends, unless it is renewed. */
  heldUntil: number
  readonly begun: number
  /** Monotonic time in milliseconds, including time spent suspended. */
  time: number
  now: number
  wall: number
  /** The current term's fencing token, or 0 if there is none. `known` is the highest token seen so far. */
  fence: number
  known: number
  /** For a candidate or leader, the time at which its candidacy began. For a follower, the time at which a majority of
   * voters became free to grant a lease, or at which `older` has changed since. */
  since: number
  /** The number of older members when this follower last planned its turn. */
  older: number
  /** When the current attempt times out. */
  deadline: number
  /** The number of consecutive failed attempts. */
  tries: number
  /** `next` is when to send the next request, and `due` is when `step` must be called again. */
  next: number
  due: number
}

export interface Observation {
  /** Monotonic time in milliseconds. */
  readonly now: number
  readonly wall: number
  /** The number of live members older than this one. */
  readonly older: number
  /** Set if this member only polls the voters, and never becomes a candidate. */
  readonly isObserver?: boolean
}

/** These three constants are fractions of the lease duration. They set how long a leader relies on a lease, how often
 * it renews the lease, and how often followers poll. With 5% clock drift, a lease is safe for 0.9 of its duration.
 * Stepping down at 0.8 gives the work time to stop. */
const trustedFraction = 0.8
const renewal = 0.2
const pollFraction = 0.5
/** The delay between successive candidates, in milliseconds. */
const spacing = 200
const maxTurns = 5
/** If the wall clock gets ahead of the monotonic clock by more than this many milliseconds between two steps, the
 * machine is assumed to have been suspended. */
const suspendThreshold = 500

export const make = (
  options: Pick<Ballot, "candidate" | "voters" | "lease"> & Pick<Observation, "now" | "wall">
): Ballot => ({
  ...options,
  hasQuorum: (isPresent) => options.voters.filter(isPresent).length >= majority(options.voters.length),
  heldUntil: -Infinity,
  votes: new Map(),
  others: new Map(),
  state: "follows",
  begun: options.now,
  time: options.now,
  fence: 0,
  known: 0,
  since: Infinity,
  older: 0,
  deadline: Infinity,
  tries: 0,
  next: options.now,
  due: options.now
})

export const majority = (voters: number): number => Math.floor(voters / 2) + 1

export const recordVote = (self: Ballot, voter: MemberId, answer: LeaseResponse): void => {
  const { at, fence, granted, holder, left } = answer
  // A refusal from before this attempt says nothing about it.
  if (at > self.time || (self.state === "asks" && at < self.since && !granted)) return
  self.others.delete(voter)
  if (Fence.isValid(fence)) self.known = Math.max(self.known, fence)
  // Ignore leases granted during an earlier candidacy, because this member has already released them.
  const isGranted = granted && self.state !== "follows" && at >= self.since
  self.votes.set(voter, {
    heard: self.time,
    until: isGranted ? at + trustedFraction * self.lease : -Infinity,
    grantedAt: isGranted ? at : -Infinity,
    fence,
    freeAt: self.time + Math.min(left, self.lease),
    holder
  })

  // A request can arrive just before the previous lease expires. Unless it is repeated, the next candidate splits the vote.
  if (self.state === "asks" && left > 0) self.next = Math.min(self.next, self.time + left)
}

/** Records that a voter uses a different voter list or lease. */
export const recordMismatch = (self: Ballot, voter: MemberId): void => {
  self.votes.delete(voter)
  self.others.set(voter, self.time)
}

/** Schedules an immediate poll because the leader may be gone. */
export const pollNow = (self: Ballot): void => {
  if (self.state === "follows") self.next = self.time
}

/** Asks for the lease right after the term with `fence` has released it. The voters are then known to be free, and the
 * next token can be chosen without them, so this takes one round trip instead of three. If either assumption is wrong,
 * the voters' responses correct it. */
export const succeed = (self: Ballot, { fence, wall }: { readonly fence: number; readonly wall: number }): void => {
  const next = Fence.next({ known: Math.max(self.known, fence), bootId: self.candidate, wall })
  if (self.state !== "follows" || !Fence.isValid(next)) return

  // Requests are told apart by their times, and an earlier one may have had this one.
  self.since = ++self.time
  self.fence = self.known = next
  const free = { heard: -Infinity, until: -Infinity, grantedAt: -Infinity, fence, freeAt: self.time, holder: undefined }
  for (const voter of self.voters) self.votes.set(voter, free)
  candidate(self)
  self.next = self.time
}

/** Advances the ballot and returns the request to send to the voters, if any. */
export const step = (self: Ballot, observation: Observation): LeaseAction | undefined => {
  advanceClock(self, observation)
  const wish = self.state === "follows" ? follow(self, observation) : hold(self, observation)
  self.due = Math.min(self.due, self.next)
  return wish
}

export const advanceClock = (self: Ballot, { now, wall }: Pick<Observation, "now" | "wall">): void => {
  const ran = now - self.now
  const walled = wall - self.wall
  self.time += walled > ran + suspendThreshold ? walled : ran
  self.now = now
  self.wall = wall
}

/** Returns the smallest number `n` such that `value(vote) <= n` for a majority of voters. */
const majorityValue = (self: Ballot, value: (vote: Vote) => number): number => {
  const valueOf = (voter: MemberId): number => {
    const vote = self.votes.get(voter)
    return vote === undefined ? Infinity : value(vote)
  }
  const values = [...new Set(self.voters.map(valueOf))].filter((each) => each < Infinity).sort((a, b) => a - b)
  return values.find((limit) => self.hasQuorum((voter) => valueOf(voter) <= limit)) ?? Infinity
}

/** Whether a majority has granted a request that was sent at this time or later. */
export const isGrantedSince = (self: Ballot, at: number): boolean =>
  -majorityValue(self, ({ grantedAt }) => -grantedAt) >= at

/** The voters that a leader need not ask this time, because they granted its last request and the others are a majority.
 * If one of the others fails to answer, the last request still has one. */
export const spare = (self: Ballot, own: MemberId): ReadonlySet<MemberId> => {
  const lastAskedAfter = self.time - 1.5 * renewal * self.lease
  const skipped = new Set<MemberId>()
  for (const voter of self.voters) {
    const isRecent = voter !== own && (self.votes.get(voter)?.grantedAt ?? -Infinity) > lastAskedAfter
    if (isRecent && self.hasQuorum((other) => other !== voter && !skipped.has(other))) skipped.add(voter)
  }
  return skipped
}

/** Returns the time at which this member will no longer hold a majority of leases. If `fence` is given, only leases
 * with that fencing token count. */
const end = (self: Ballot, fence?: number): number =>
  -majorityValue(self, (vote) => fence === undefined || vote.fence === fence ? -vote.until : Infinity)

const ask = (self: Ballot, wish: LeaseAction, after: number): LeaseAction => {
  self.next = self.time + after
  return wish
}

/** Schedules the next periodic request. Request times are aligned to multiples of the period, so that all of this
 * member's elections can send their requests in one batch. */
const repeat = (self: Ballot, wish: LeaseAction, share: number): LeaseAction => {
  const period = Math.floor(share * self.lease)
  return ask(self, wish, (Math.floor(self.now / period) + 1) * period - self.now)
}

const candidate = (self: Ballot): LeaseAction => {
  const after = renewal * self.lease
  self.state = "asks"
  self.due = self.deadline = self.time + after
  return ask(self, "hold", after)
}

const hold = (self: Ballot, { wall }: Observation): LeaseAction | undefined => {
  const { fence, time } = self
  if (time < end(self) && (fence === 0 || self.known > fence)) {
    // Choose a fencing token higher than any seen so far. The term starts once a majority has recorded the token.
    self.fence = self.known = Fence.next({ known: self.known, bootId: self.candidate, wall })
    return Fence.isValid(self.fence) ? candidate(self) : withdraw(self)
  }
  const until = fence === 0 ? -Infinity : end(self, fence)
  if (time < until) {
    self.state = "leads"
    self.tries = 0
    self.due = self.heldUntil = until
  } else {
    const isTaken = majorityValue(self, ({ freeAt }) => freeAt) > time
    if (self.state === "leads" || time >= self.deadline || isTaken || self.others.size > 0) return withdraw(self)
    self.due = self.deadline
  }
  return time >= self.next ? repeat(self, "hold", renewal) : undefined
}

const withdraw = (self: Ballot): LeaseAction => {
  self.tries = self.state === "leads" ? 0 : self.tries + 1
  self.state = "follows"
  self.fence = 0
  self.since = self.due = Infinity
  for (const [voter, vote] of self.votes) self.votes.set(voter, { ...vote, until: -Infinity, grantedAt: -Infinity })
  return ask(self, "release", spacing)
}

const follow = (self: Ballot, { isObserver = false, older }: Observation): LeaseAction | undefined => {
  const { lease, time } = self
  const oldest = time - lease
  for (const [voter, heard] of self.others) if (heard < oldest) self.others.delete(voter)
  // Jitter from an earlier election would undo the spacing between candidates in the next one.
  if (self.tries > 0 && leader(self) !== undefined) self.tries = 0
  const free = majorityValue(self, ({ freeAt, heard }) => heard < oldest ? Infinity : freeAt)
  if (free > time || self.others.size > 0 || isObserver) {
    self.since = Infinity
    self.due = free > time ? free : Infinity
  } else {
    // When a failure is detected, every turn moves up. Counted from the old start, several could be due at once.
    self.since = older === self.older ? Math.min(self.since, time) : time
    self.older = older
    self.due = self.since + spacing * (Math.min(older, maxTurns) + jitter(self) * Math.min(self.tries, maxTurns))
    if (time >= self.due) {
      self.since = time
      return candidate(self)
    }
  }
  return time >= self.next ? repeat(self, "look", pollFraction) : undefined
}

/** Jitter that keeps competing candidates from retrying in lockstep. */
const jitter = ({ candidate, tries }: Ballot): number => TextHash.hash(`${candidate} ${tries}`) / 2 ** 32

/** The current leader according to a majority of voters. */
export const leader = (self: Ballot): MemberId | undefined => {
  const counts = new Map<MemberId, number>()
  for (const { freeAt, holder } of self.votes.values()) {
    if (holder === undefined || freeAt <= self.time) continue
    const count = (counts.get(holder) ?? 0) + 1
    if (count >= majority(self.voters.length)) return holder
    counts.set(holder, count)
  }
  return undefined
}

/** The voters that responded within the last lease period. */
export const responsiveVoters = (self: Ballot): ReadonlyArray<MemberId> =>
  self.voters.filter((voter) => (self.votes.get(voter)?.heard ?? -Infinity) >= self.time - self.lease)
