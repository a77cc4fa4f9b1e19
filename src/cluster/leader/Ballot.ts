/** One member's part in an election by voters: when it asks for their leases, when it leads, when it stops.
 *
 * PURE. A member leads while a majority of the voters has granted it a lease under its fence. It counts a lease from before it
 * asked, and ends it early: clocks may differ by 5 %, and work needs a moment to end. So no two members lead at once.
 * The oldest member asks first; who leads remains leader when an older one returns.
 * Boundary: a voter's promises are `Voter`'s. Invariants: L1, L2. */
import type { MemberId } from "../../swim/Member.ts"
import * as TextHash from "../../swim/TextHash.ts"
import * as Fence from "./Fence.ts"
import type { Answer, Wish } from "./Voter.ts"

/** What one voter answered last, in this member's time. */
interface Vote {
  readonly heard: number
  /** When its lease for this member ends. */
  readonly until: number
  /** The highest fence that it knew. */
  readonly fence: number
  /** From when on it may grant a lease, and who has the present one. */
  readonly freeAt: number
  readonly holder: MemberId | undefined
}

export interface Ballot {
  readonly candidate: number
  readonly voters: ReadonlyArray<MemberId>
  /** ms, by the clocks of the voters */
  readonly lease: number
  readonly votes: Map<MemberId, Vote>
  /** Voters that run with other settings, and when they last said so. */
  readonly others: Map<MemberId, number>
  state: "follows" | "asks" | "leads"
  readonly begun: number
  /** Milliseconds that have passed at least: it also counts those in which the machine slept. */
  time: number
  now: number
  wall: number
  /** The fence of its term, 0 without one, and the highest that is known. */
  fence: number
  known: number
  /** Since when it is a candidate; while it follows, since when a majority is free. */
  since: number
  /** When it gives up asking. */
  patience: number
  /** Times that it asked in vain. */
  tries: number
  /** When it sends the next message, and when it must look again. */
  next: number
  due: number
}

/** What a member sees when it looks. */
export interface Sight {
  /** monotonic clock and wall clock, ms */
  readonly now: number
  readonly wall: number
  /** how many living members are older */
  readonly older: number
}

/** Shares of a lease: for how long a leader relies on it, how often it renews it, and how often the others look. With clocks that
 * differ by 5 % nine tenths of it would be safe; the rest is for work to end. */
const held = 0.8
const renewal = 0.2
const glance = 0.5
/** Pause between the first messages of two candidates, ms. */
const spacing = 200
const maxTurns = 5
/** The machine slept when its wall clock ran by so much more than the monotonic one, ms. */
const slept = 500

export const make = (
  options: Pick<Ballot, "candidate" | "voters" | "lease"> & Pick<Sight, "now" | "wall">
): Ballot => ({
  ...options,
  votes: new Map(),
  others: new Map(),
  state: "follows",
  begun: options.now,
  time: options.now,
  fence: 0,
  known: 0,
  since: Infinity,
  patience: Infinity,
  tries: 0,
  next: options.now,
  due: options.now
})

/** How many voters must agree. */
export const majority = (voters: number): number => Math.floor(voters / 2) + 1

/** Receives the answer of a voter. */
export const hear = (self: Ballot, voter: MemberId, answer: Answer): void => {
  const { at, fence, granted, holder, left } = answer
  if (at > self.time || !self.voters.includes(voter)) return
  self.others.delete(voter)
  if (Fence.isValid(fence)) self.known = Math.max(self.known, fence)
  // the leases of an earlier candidacy have been given back
  const isGranted = granted && self.state !== "follows" && at >= self.since
  self.votes.set(voter, {
    heard: self.time,
    until: isGranted ? at + held * self.lease : -Infinity,
    fence,
    freeAt: self.time + Math.min(left, self.lease),
    holder
  })
}

/** A voter answers that it runs with another list of voters or another lease. */
export const differs = (self: Ballot, voter: MemberId): void => {
  self.votes.delete(voter)
  self.others.set(voter, self.time)
}

/** The leader may be gone: looks at once. */
export const hurry = (self: Ballot): void => {
  if (self.state === "follows") self.next = self.time
}

/** Looks at the votes; returns what to ask the voters now. */
export const look = (self: Ballot, sight: Sight): Wish | undefined => {
  pass(self, sight)
  const wish = self.state === "follows" ? follow(self, sight) : hold(self, sight)
  self.due = Math.min(self.due, self.next)
  return wish
}

const pass = (self: Ballot, { now, wall }: Sight): void => {
  const ran = now - self.now
  const walled = wall - self.wall
  self.time += walled > ran + slept ? walled : ran
  self.now = now
  self.wall = wall
}

/** The value that a majority reaches, the lowest first. */
const reached = (self: Ballot, value: (vote: Vote) => number): number => {
  const values = self.voters.map((voter) => {
    const vote = self.votes.get(voter)
    return vote === undefined ? Infinity : value(vote)
  })
  return values.sort((a, b) => a - b)[majority(values.length) - 1] ?? Infinity
}

/** When the leases of a majority end; only of those under `fence`, if it is given. */
const end = (self: Ballot, fence?: number): number =>
  -reached(self, (vote) => fence === undefined || vote.fence === fence ? -vote.until : Infinity)

const ask = (self: Ballot, wish: Wish, after: number): Wish => {
  self.next = self.time + after
  return wish
}

/** Periodic requests follow a grid that all ballots of a member share, so that they travel in one batch. */
const repeat = (self: Ballot, wish: Wish, share: number): Wish => {
  const period = Math.floor(share * self.lease)
  return ask(self, wish, (Math.floor(self.now / period) + 1) * period - self.now)
}

const candidate = (self: Ballot): Wish => {
  const after = renewal * self.lease
  self.state = "asks"
  self.due = self.patience = self.time + after
  return ask(self, "hold", after)
}

const hold = (self: Ballot, { wall }: Sight): Wish | undefined => {
  const { fence, time } = self
  if (time < end(self) && (fence === 0 || self.known > fence)) {
    // a term above every known one; it counts once a majority has noted its fence
    self.fence = self.known = Fence.next({ known: self.known, bootId: self.candidate, wall })
    return Fence.isValid(self.fence) ? candidate(self) : withdraw(self)
  }
  const until = fence === 0 ? -Infinity : end(self, fence)
  if (time < until) {
    self.state = "leads"
    self.tries = 0
    self.due = until
  } else {
    const isTaken = reached(self, ({ freeAt }) => freeAt) > time
    if (self.state === "leads" || time >= self.patience || isTaken || self.others.size > 0) return withdraw(self)
    self.due = self.patience
  }
  return time >= self.next ? repeat(self, "hold", renewal) : undefined
}

const withdraw = (self: Ballot): Wish => {
  self.tries = self.state === "leads" ? 0 : self.tries + 1
  self.state = "follows"
  self.fence = 0
  self.since = self.due = Infinity
  for (const [voter, vote] of self.votes) self.votes.set(voter, { ...vote, until: -Infinity })
  return ask(self, "release", spacing)
}

const follow = (self: Ballot, { older }: Sight): Wish | undefined => {
  const { lease, time } = self
  const oldest = time - lease
  for (const [voter, heard] of self.others) if (heard < oldest) self.others.delete(voter)
  const free = reached(self, ({ freeAt, heard }) => heard < oldest ? Infinity : freeAt)
  if (free > time || self.others.size > 0) {
    self.since = Infinity
    self.due = free > time ? free : Infinity
  } else {
    self.since = Math.min(self.since, time)
    self.due = self.since + spacing * (Math.min(older, maxTurns) + chance(self) * Math.min(self.tries, maxTurns))
    if (time >= self.due) {
      self.since = time
      return candidate(self)
    }
  }
  return time >= self.next ? repeat(self, "look", glance) : undefined
}

/** Keeps those apart that ask in vain at the same time. */
const chance = ({ candidate, tries }: Ballot): number => TextHash.hash(`${candidate} ${tries}`) / 2 ** 32

/** The present leader, as a majority of the voters reports it. */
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

/** The voters that answered within the time of a lease. */
export const answering = (self: Ballot): ReadonlyArray<MemberId> =>
  self.voters.filter((voter) => (self.votes.get(voter)?.heard ?? -Infinity) >= self.time - self.lease)
