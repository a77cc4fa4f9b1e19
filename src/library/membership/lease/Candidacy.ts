/** A member's attempt to get and keep a lease that follows the membership. `Ballot` counts the votes. This adds who votes,
 * and keeps the electorate equal to the members that respond. PURE.
 *
 * Invariants: L1 (two leaders never run at once). */
import { type BootId, isActive, type Member, type MemberId, type Run } from "../../swim/Member.ts"
import * as Ballot from "./Ballot.ts"
import { type Census, isGone } from "./Census.ts"
import * as Electorate from "./Electorate.ts"
import * as Quorum from "./Quorum.ts"
import type { LeaseAction, LeaseResponse } from "./Voter.ts"

export const leaseMs = 3000
const maxVoters = 5
/** A voter that leaves a request unanswered for this long loses its seat. */
const silenceMs = 1500
/** A member that has received a request, and has not answered it after this long, is on 0.11.0. */
const deafMs = 500
/** A candidate that is not leading asks this often, at first. */
const minPollMs = 10

export interface Observation {
  readonly now: number
  readonly wall: number
  readonly census: Census
  readonly known: Electorate.Known
  readonly mayFound: boolean
  readonly awaitedSeeds: ReadonlyArray<string>
  /** The fence of a term that has just released the lease. */
  readonly released: number | undefined
  /** See `Lease.Options`. */
  readonly copies: (() => ReadonlyArray<Run> | undefined) | undefined
}

export interface Step {
  readonly known: Electorate.Known
  readonly wish: LeaseAction | undefined
  readonly to: ReadonlyArray<Member>
  /** The voters that need only a renewal, instead of `wish`. */
  readonly renewing: ReadonlyArray<Member>
}

/** Why a candidate cannot get the lease. */
export interface Wait {
  readonly answered: ReadonlyArray<MemberId>
  readonly missing: ReadonlyArray<Member>
  /** See `Quorum.lost`. */
  readonly lost: ReadonlyArray<MemberId>
  /** The silent seeds, if the lease has yet to be founded and they may belong to an earlier cluster. */
  readonly seeds: ReadonlyArray<string>
}

interface Contact {
  readonly bootId: BootId
  /** When the oldest unanswered request was sent. */
  askedAt: number | undefined
  deliveredAt: number | undefined
  heardAt: number | undefined
  /** The signature of what it knows. */
  knows: string | undefined
}

export class Candidacy {
  readonly ballot: Ballot.Ballot
  /** Set once it has begun to lead. */
  basis: Quorum.Basis | undefined
  isLossAccepted = false
  readonly #self: Run
  readonly #contacts = new Map<MemberId, Contact>()
  #proposal: { readonly electorate: Electorate.Electorate; readonly at: number } | undefined
  /** When it asked the voters to answer once more, before it removes one of them. */
  #rollCallAt: number | undefined
  #serial = 0
  #pollMs = minPollMs
  #situation: Quorum.Situation | undefined
  /** The members whose votes could matter in `#situation`. */
  #voters: ReadonlyArray<Member> = []
  /** The former `#voters` that gossip no longer lists. A seat has no name, and the operator needs one to forget it. */
  #unlisted: ReadonlyArray<Member> = []
  #awaitedSeeds: ReadonlyArray<string> = []

  /** Its fence will be higher than `after`. */
  constructor(self: Run, options: Pick<Ballot.Ballot, "candidate" | "now" | "wall"> & { readonly after: number }) {
    const { after, ...rest } = options
    this.#self = self
    this.ballot = { ...Ballot.make({ ...rest, voters: [], lease: leaseMs }), known: after }
  }

  get isLeading(): boolean {
    return this.ballot.state === "leads"
  }

  #contactOf({ bootId, id }: Run): Contact {
    const known = this.#contacts.get(id)
    if (known?.bootId === bootId) return known

    const contact = { bootId, askedAt: undefined, deliveredAt: undefined, heardAt: undefined, knows: undefined }
    this.#contacts.set(id, contact)
    this.ballot.votes.delete(id)
    return contact
  }

  recordDelivery(to: MemberId): void {
    const contact = this.#contacts.get(to)
    if (contact !== undefined) contact.deliveredAt ??= this.ballot.time
  }

  /** Merge what the voter `knows` before the next step. */
  recordVote(from: Run, answer: LeaseResponse, knows: Electorate.Known): void {
    const update = { askedAt: undefined, heardAt: this.ballot.time, knows: Electorate.signature(knows) }
    Object.assign(this.#contactOf(from), update)
    Ballot.recordVote(this.ballot, from.id, answer)
  }

  recordRenewal(from: Run, at: number): void {
    const { candidate, fence, time } = this.ballot
    const contact = this.#contactOf(from)
    contact.askedAt = undefined
    contact.heardAt = time
    Ballot.recordVote(this.ballot, from.id, { candidate, at, granted: true, fence, left: 0 })
  }

  /** Whether a voter has granted this term's last request, and has nothing to learn. */
  #isCurrent(member: Run, signature: string): boolean {
    const { askedAt, knows } = this.#contactOf(member)
    const { fence, time, votes } = this.ballot
    const vote = votes.get(member.id)
    return askedAt === undefined && knows === signature && vote?.fence === fence && vote.until > time
  }

  #isDeaf(member: Run): boolean {
    const { deliveredAt = Infinity, heardAt } = this.#contactOf(member)
    return heardAt === undefined && this.ballot.time >= deliveredAt + deafMs
  }

  #isSilent(member: Run): boolean {
    return this.ballot.time >= (this.#contactOf(member).askedAt ?? Infinity) + silenceMs
  }

  #hasAnswered(member: Run): boolean {
    return this.ballot.time < (this.#contactOf(member).heardAt ?? -Infinity) + silenceMs
  }

  /** The other members that should vote, if they respond. */
  #favorites({ census, copies }: Observation): ReadonlyArray<Member> {
    const members = copies === undefined
      ? census.elders
      : (copies() ?? []).flatMap((run) => {
        const fate = census.fateOf(Electorate.seatOf(run))
        return fate._tag === "listed" ? [fate.member] : []
      })
    return members.filter(({ id, status }) => id !== this.#self.id && isActive(status))
  }

  /** Nobody else has held the lease during this term, so a voter that is gone has voted for nothing unknown. */
  #retireGone(known: Electorate.Known, census: Census): Electorate.Known {
    const gone = Electorate.seats(known).filter((seat) => isGone(census.fateOf(seat)))
    return gone.reduce((left, [, bootId]) => Electorate.retire(left, bootId), known)
  }

  #commit(known: Electorate.Known): Electorate.Known {
    const proposal = this.#proposal
    if (proposal === undefined || !Ballot.isGrantedSince(this.ballot, proposal.at)) return known

    this.#proposal = undefined
    return Electorate.merge(known, { current: proposal.electorate, proposed: [] })
  }

  #propose(
    known: Electorate.Known,
    { census, copies }: Observation,
    favorites: ReadonlyArray<Member>
  ): Electorate.Known {
    const rollCallAt = this.#rollCallAt
    this.#rollCallAt = undefined
    if (this.#proposal !== undefined || (copies !== undefined && copies() === undefined)) return known

    const seated = Electorate.seats(known).map(([, bootId]) => bootId)
    const isFit = (member: Member): boolean =>
      seated.includes(member.bootId) ? !this.#isSilent(member) : this.#hasAnswered(member)
    const seats = [this.#self, ...favorites.filter(isFit)].slice(0, maxVoters).map(Electorate.seatOf)
    if (known.proposed.length === 0 && seats.join() === known.current?.seats.join()) return known

    // One copy would not survive a crash, so the last other voter keeps its seat until it is gone.
    const hasOthers = Electorate.seats(known).some((seat) => census.fateOf(seat).member?.id !== this.#self.id)
    if (copies !== undefined && seats.length === 1 && hasOthers) return known

    // A holder that has stopped receiving finds its voters silent one by one, while its proposals still reach them. The
    // others would then need its vote for the smaller electorate, so it first makes sure that it still hears a majority.
    const isSmaller = seated.some((bootId) => !seats.some(([, run]) => run === bootId))
    if (isSmaller && (rollCallAt === undefined || !Ballot.isGrantedSince(this.ballot, rollCallAt))) {
      this.#rollCallAt = rollCallAt ?? ++this.ballot.time
      return known
    }

    const { fence } = this.ballot
    const electorate = { origin: Electorate.all(known)[0]?.origin ?? fence, fence, serial: ++this.#serial, seats }
    // Requests are told apart by their times, and an earlier one may have had this one.
    this.#proposal = { electorate, at: ++this.ballot.time }
    return Electorate.merge(known, { current: null, proposed: [electorate] })
  }

  #count(known: Electorate.Known, { census, copies, mayFound }: Observation): Quorum.Situation {
    const { ballot, isLossAccepted } = this
    const elders = census.elders.filter((member) => !this.#isDeaf(member))
    const situation = { known, census, elders, mayFound, guardsData: copies !== undefined, isLossAccepted }
    const voters = Quorum.voters(situation)
    const unknown = Electorate.seats(known).filter((seat) => census.fateOf(seat)._tag === "unknown")
    this.#unlisted = [...this.#unlisted, ...this.#voters].filter(({ bootId }) =>
      unknown.some(([, run]) => run === bootId)
    )
    this.#voters = voters
    for (const voter of voters) this.#contactOf(voter)
    ballot.voters = voters.map(({ id }) => id)
    ballot.hasQuorum = (isPresent) => Quorum.decide(situation, isPresent) !== undefined
    return this.#situation = situation
  }

  /** A holder also asks those that should become voters, and tells each elder of its electorate once. */
  #recipients(situation: Quorum.Situation, favorites: ReadonlyArray<Member>): ReadonlyArray<Member> {
    const signature = Electorate.signature(situation.known)
    const responsive = favorites.filter((member) => !this.#isSilent(member)).slice(0, maxVoters - 1)
    const uninformed = situation.elders.filter((member) => this.#contactOf(member).knows !== signature)
    const returning = favorites.filter((member) => this.#isSilent(member))
    return [...new Set([...this.#voters, ...responsive, ...returning, ...uninformed])]
      .filter(({ status }) => isActive(status))
  }

  /** While every voter keeps up, they take turns. */
  #divide(recipients: ReadonlyArray<Member>, known: Electorate.Known): Pick<Step, "renewing" | "to"> {
    const isChanging = this.#proposal !== undefined || this.#rollCallAt !== undefined
    if (!this.isLeading || isChanging) return { to: recipients, renewing: [] }

    const signature = Electorate.signature(known)
    const renewing = recipients.filter((member) => this.#isCurrent(member, signature))
    const to = recipients.filter((member) => !renewing.includes(member))
    if (to.length > 0 || renewing.length < this.#voters.length) return { to, renewing }

    const spare = Ballot.spare(this.ballot, this.#self.id)
    return { to, renewing: renewing.filter(({ id }) => !spare.has(id)) }
  }

  step(observation: Observation): Step {
    const { ballot } = this
    const { census, now, released, wall } = observation
    let known = observation.known
    this.#awaitedSeeds = observation.awaitedSeeds

    Ballot.advanceClock(ballot, { now, wall })
    if (this.isLeading && ballot.time < ballot.heldUntil) known = this.#retireGone(known, census)
    let situation = this.#count(known, observation)
    if (released !== undefined) Ballot.succeed(ballot, { fence: released, wall })
    let wish = Ballot.step(ballot, { now, wall, older: 0 })
    const favorites = this.#favorites(observation)

    if (this.isLeading) {
      this.basis ??= Quorum.decide(situation, (id) => (ballot.votes.get(id)?.until ?? 0) > ballot.time)
      const before = known
      const hadRollCall = this.#rollCallAt !== undefined
      known = this.#propose(this.#commit(known), observation, favorites)
      if (known !== before) {
        situation = this.#count(known, observation)
        wish = "hold"
      } else if (this.#rollCallAt !== undefined && !hadRollCall) wish = "hold"
    } else if (wish === "look") {
      // The last holder may release the lease without telling this member.
      ballot.next = Math.min(ballot.next, ballot.time + this.#pollMs)
      ballot.due = Math.min(ballot.due, ballot.next)
      this.#pollMs = Math.min(deafMs, 2 * this.#pollMs)
    }
    if (wish === undefined) return { known, wish, to: [], renewing: [] }

    const { renewing, to } = this.#divide(this.#recipients(situation, favorites), known)
    const asked = wish === "release" ? [] : [...to, ...renewing]
    for (const member of asked) this.#contactOf(member).askedAt ??= ballot.time
    for (const [id, { bootId }] of this.#contacts) {
      if (!census.isListed(id, bootId) && this.#contacts.delete(id)) ballot.votes.delete(id)
    }
    return { known, wish, to, renewing }
  }

  /** The members that may have granted it the lease. */
  get asked(): ReadonlyArray<MemberId> {
    return [...this.#contacts].filter(([, { askedAt, heardAt }]) => (askedAt ?? heardAt) !== undefined).map(([id]) =>
      id
    )
  }

  /** Undefined unless the members that respond have been too few for a while. */
  get wait(): Wait | undefined {
    const { ballot } = this
    const situation = this.#situation
    if (situation === undefined || this.isLeading || ballot.time < ballot.begun + silenceMs) return undefined

    const voters = this.#voters
    const answered = voters.filter((member) => this.#hasAnswered(member)).map(({ id }) => id)
    // A member that has just joined may not have had time to answer.
    const isExpected = (id: MemberId): boolean =>
      answered.includes(id) ||
      voters.some((member) => member.id === id && isActive(member.status) && !this.#isSilent(member))
    const seeds = this.#awaitedSeeds
    if (Quorum.decide({ ...situation, mayFound: seeds.length === 0 }, isExpected) !== undefined) return undefined

    const lost = [...new Set(Quorum.lost(situation).map(({ id }) => id))]
    const missing = [...voters.filter(({ id }) => !answered.includes(id)), ...this.#unlisted]
    return { answered, missing, lost, seeds }
  }
}
