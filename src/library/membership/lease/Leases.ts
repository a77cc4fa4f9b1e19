/** Keeps this member's votes, what it knows of each electorate, and its candidacies.
 *
 * Invariants: L1 (two leaders never run at once), L2 (each term has a higher fence). */
import type * as Clock from "effect/Clock"
import { monotonicMillis } from "../../actor/MonotonicClock.ts"
import { isActive, type Member, type MemberId, type Run } from "../../swim/Member.ts"
import * as Ballot from "./Ballot.ts"
import { Candidacy, leaseMs } from "./Candidacy.ts"
import { Census } from "./Census.ts"
import * as Electorate from "./Electorate.ts"
import * as Fence from "./Fence.ts"
import type { Mail } from "./Mail.ts"
import type { Entry } from "./Note.ts"
import type { Basis } from "./Quorum.ts"
import type { Renewals } from "./Renewals.ts"
import * as Voter from "./Voter.ts"

export interface Term {
  readonly fence: number
  readonly basis: Basis
  /** When the lease was founded, in Unix milliseconds. Undefined until it has voters. */
  readonly foundedAt: number | undefined
}

export interface Options {
  /** Called after the term, the voters or the wait may have changed. */
  readonly onChange: () => void
  /** For a lease that guards data: the members that have all of it, and so may vote. It returns undefined while that is
   * unknown. */
  readonly copies?: (() => ReadonlyArray<Run> | undefined) | undefined
}

export interface Slot extends Options {
  readonly election: number
  isWanted: boolean
  after: number
  candidacy: Candidacy | undefined
  /** The candidacies that have ended, and have yet to be released. */
  readonly ended: Array<Candidacy>
  occupants: number
  /** What `onChange` was last called for. */
  reported: string
}

interface Parts {
  readonly clock: Clock.Clock
  readonly mail: Mail
  readonly renewals: Renewals
  /** Requests a call of `step`. */
  readonly wake: () => void
  readonly later: (ms: number, act: () => void) => void
}

export class Leases {
  readonly slots = new Set<Slot>()
  census = new Census([])
  /** The boot IDs of the voters that were forgotten after gossip had dropped them. Only `forget` changes it. */
  forgotten: ReadonlySet<number> = new Set()
  /** The members that were running before this one restarted, and that it has not heard of since. */
  unheard: ReadonlyArray<Member> = []
  mayFound = false
  /** The seeds that keep `mayFound` false. */
  awaitedSeeds: ReadonlyArray<string> = []
  /** Set once this member has begun to leave. It still votes until it retires. */
  isLeaving = false
  #isRetired = false
  readonly #self: Run
  readonly #clock: Clock.Clock
  readonly #mail: Mail
  readonly #renewals: Renewals
  readonly #wake: () => void
  readonly #later: (ms: number, act: () => void) => void
  /** Each voter is one process, so it has made no promise before it started. */
  readonly #voter = Voter.make({ lease: leaseMs, now: -Infinity })
  readonly #known = new Map<number, Electorate.Known>()
  /** By lease, the last term that another member has released, until a candidate acts on it. */
  readonly #released = new Map<number, { readonly fence: number; readonly at: number }>()
  #candidates = 0

  constructor(self: Run, parts: Parts) {
    this.#self = self
    this.#clock = parts.clock
    this.#mail = parts.mail
    this.#renewals = parts.renewals
    this.#wake = parts.wake
    this.#later = parts.later
  }

  #times(): { readonly now: number; readonly wall: number } {
    return { now: monotonicMillis(this.#clock), wall: this.#clock.currentTimeMillisUnsafe() }
  }

  knownOf(election: number): Electorate.Known {
    return this.#known.get(election) ?? Electorate.unknown
  }

  #learn(election: number, known: Electorate.Known): Electorate.Known {
    const merged = Electorate.merge(this.knownOf(election), known)
    this.#known.set(election, merged)
    return merged
  }

  receive(from: Run, entry: Entry): void {
    const { election } = entry
    if (this.#isRetired || (!this.#known.has(election) && this.#known.size >= Voter.maxElections)) return

    const known = this.#learn(election, entry.known)
    const candidacy = [...this.slots].find((slot) => slot.election === election)?.candidacy
    if (entry._tag === "Ask") {
      const { now } = this.#times()
      const answer = Voter.judge(this.#voter, entry, { from: from.id, now })
      // A candidate that withdraws has no fence, and may have lost to a holder that is still there.
      const isEndOfTerm = entry.wish === "release" && entry.fence > 0 && from.id !== this.#self.id
      if (isEndOfTerm) this.#released.set(election, { fence: entry.fence, at: now })
      if (answer !== undefined) this.#mail.post(from.id, { _tag: "Answer", ...answer, election, known })
    } else if (entry._tag === "Retire") {
      // Until its vote expires, another member may be counting it.
      this.#later(entry.holder === this.#self.id ? 0 : Math.min(entry.left, leaseMs), () => {
        this.#learn(election, Electorate.retire(known, from.bootId))
        this.#wake()
      })
    } else if (candidacy?.ballot.candidate === entry.candidate && this.census.isListed(from.id, from.bootId)) {
      Ballot.advanceClock(candidacy.ballot, this.#times())
      candidacy.recordVote(from, entry, entry.known)
    }
    this.#wake()
  }

  renew(renewal: Voter.Renewal): boolean {
    return !this.#isRetired && Voter.renew(this.#voter, renewal, monotonicMillis(this.#clock))
  }

  /** Needs no step, because it can only postpone the end of a term. */
  recordRenewal(from: Run, { at, candidate }: Voter.Renewal): void {
    for (const { candidacy } of this.slots) {
      if (candidacy?.ballot.candidate !== candidate || !this.census.isListed(from.id, from.bootId)) continue
      Ballot.advanceClock(candidacy.ballot, this.#times())
      candidacy.recordRenewal(from, at)
    }
  }

  #ask(slot: Slot, { ballot }: Candidacy, wish: Voter.LeaseAction, to: ReadonlyArray<MemberId>): void {
    const { candidate, fence, time: at } = ballot
    const { election } = slot
    const entry = { _tag: "Ask", election, candidate, wish, at, fence, known: this.knownOf(election) } as const
    for (const id of to) this.#mail.post(id, entry)
  }

  /** A term ends with its candidacy, so that its release, which waits for its work, cannot affect the next one. */
  #end(slot: Slot): void {
    if (slot.candidacy === undefined) return
    slot.after = Math.max(slot.after, slot.candidacy.ballot.known)
    slot.ended.push(slot.candidacy)
    slot.candidacy = undefined
    this.#wake()
  }

  #takeReleased(election: number, now: number): number | undefined {
    const released = this.#released.get(election)
    this.#released.delete(election)
    return released !== undefined && now < released.at + leaseMs ? released.fence : undefined
  }

  advance(slot: Slot): void {
    if (!slot.isWanted || this.isLeaving) return this.#end(slot)

    const { copies, election } = slot
    const times = this.#times()
    const candidate = this.#self.bootId + this.#candidates
    if (slot.candidacy === undefined) this.#candidates++
    const candidacy = slot.candidacy ??= new Candidacy(this.#self, { ...times, candidate, after: slot.after })

    const term = candidacy.isLeading ? candidacy.ballot.fence : undefined
    const { awaitedSeeds, census, mayFound } = this
    const released = this.#takeReleased(election, times.now)
    const observation = { ...times, awaitedSeeds, census, mayFound, copies, released, known: this.knownOf(election) }
    const { known, renewing, to, wish } = candidacy.step(observation)
    this.#known.set(election, known)
    if (term !== undefined && (!candidacy.isLeading || candidacy.ballot.fence !== term)) return this.#end(slot)

    const { ballot } = candidacy
    for (const voter of renewing) this.#renewals.post(voter, { election, candidate: ballot.candidate, at: ballot.time })
    if (wish === undefined || to.length === 0) return

    this.#ask(slot, candidacy, wish, to.map(({ id }) => id))
    this.#wake()
  }

  release(slot: Slot): void {
    for (const candidacy of slot.ended.splice(0)) {
      // Only the term that has just ended can still have work.
      if (slot.occupants > 0 && candidacy.basis !== undefined && slot.ended.length === 0) slot.ended.push(candidacy)
      else this.#ask(slot, candidacy, "release", candidacy.asked)
    }
  }

  recordDelivery(to: MemberId, asks: ReadonlyArray<Entry>): void {
    for (const { candidacy, election } of this.slots) {
      if (asks.some((ask) => ask.election === election)) candidacy?.recordDelivery(to)
    }
  }

  /** The voters of every lease. */
  get seats(): ReadonlyArray<Electorate.Seat> {
    return [...this.#known.values()].flatMap(Electorate.seats)
  }

  forget(runs: ReadonlyArray<number>): void {
    this.unheard = this.unheard.filter(({ bootId }) => !runs.includes(bootId))
    const seated = new Set(this.seats.map(([, bootId]) => bootId))
    this.forgotten = this.forgotten.union(new Set(runs)).intersection(seated)
  }

  /** An unheard member may hold a lease behind a partition, so it counts as failed until this one knows of some voters. */
  takeCensus(listed: ReadonlyArray<Member>): void {
    const names = new Set(listed.map(({ id }) => id))
    this.unheard = this.knowsVoters ? [] : this.unheard.filter(({ id }) => !names.has(id))
    const failed = this.unheard.map((member): Member => ({ ...member, status: "dead" }))
    this.census = new Census([...listed, ...failed], this.forgotten)
  }

  get isIdle(): boolean {
    return this.#known.size === 0
  }

  get knowsVoters(): boolean {
    return this.#known.values().some(({ current }) => current !== null)
  }

  /** Ends a term that has expired since the last step. */
  refresh(slot: Slot): void {
    const ballot = slot.candidacy?.ballot
    if (ballot?.state !== "leads") return
    Ballot.advanceClock(ballot, this.#times())
    if (ballot.time < ballot.heldUntil) return

    this.advance(slot)
    this.#wake()
  }

  isBackedBy({ election }: Slot, members: ReadonlyArray<Run>): boolean {
    const runs = [this.#self, ...members].map(({ bootId }) => bootId)
    return Electorate.all(this.knownOf(election))
      .every(({ seats }) =>
        seats.length === 0 || 2 * seats.filter(([, run]) => runs.includes(run)).length >= seats.length
      )
  }

  votersOf({ election }: Slot): ReadonlyArray<Run> {
    return this.census.votersOf(this.knownOf(election), this.#self)
  }

  termOf({ candidacy, election }: Slot): Term | undefined {
    if (candidacy?.isLeading !== true || candidacy.basis === undefined) return undefined
    const origin = this.knownOf(election).current?.origin
    return { fence: candidacy.ballot.fence, basis: candidacy.basis, foundedAt: origin && Fence.timeOf(origin) }
  }

  /** Returns when to call it again. */
  step(): number {
    let due = Infinity
    for (const slot of this.slots) {
      this.advance(slot)
      this.release(slot)
      const ballot = slot.candidacy?.ballot
      if (ballot !== undefined) due = Math.min(due, ballot.now + ballot.due - ballot.time)

      const wait = slot.candidacy?.wait
      const known = Electorate.signature(this.knownOf(slot.election))
      const awaited = wait && [wait.missing.map(({ id }) => id), wait.lost, wait.seeds]
      const state = JSON.stringify([this.termOf(slot)?.fence, known, awaited])
      if (state === slot.reported) continue
      slot.reported = state
      slot.onChange()
    }
    this.#renewals.flush()
    return due
  }

  /** Stops voting, and tells the voters and the elders. */
  retire(census: Census): void {
    this.#isRetired = true
    const { now } = this.#times()
    for (const [election, known] of this.#known) {
      const seats = Electorate.seats(known)
      if (!seats.some(([, bootId]) => bootId === this.#self.bootId)) continue

      const { holder, until = now } = this.#voter.leases.get(election) ?? {}
      const entry = {
        _tag: "Retire",
        election,
        known,
        left: Math.max(0, until - now),
        ...holder && { holder }
      } as const
      const members = new Set([...seats.flatMap((seat) => census.fateOf(seat).member ?? []), ...census.elders])
      for (const { id, status } of members) if (isActive(status)) this.#mail.post(id, entry)
    }
  }
}
