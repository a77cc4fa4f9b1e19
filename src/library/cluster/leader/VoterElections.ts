/** Runs voter elections by connecting each `Ballot` and the local `Voter` to timers and the `VoteChannel`.
 *
 * A member that has left or has a name conflict cannot lead or vote. */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Random from "effect/Random"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Background from "../../actor/Background.ts"
import { monotonicMillis } from "../../actor/MonotonicClock.ts"
import * as Alarm from "../../membership/Alarm.ts"
import * as Broadcast from "../../membership/Broadcast.ts"
import type { Change } from "../../membership/Changes.ts"
import * as Ballot from "../../membership/lease/Ballot.ts"
import * as Voter from "../../membership/lease/Voter.ts"
import { Membership } from "../../membership/Membership.ts"
import type { Member, MemberId } from "../../swim/Member.ts"
import * as TextHash from "../../swim/TextHash.ts"
import * as Elections from "./Elections.ts"
import { keyOf, nameInUse } from "./GossipElections.ts"
import * as Leadership from "./Leadership.ts"
import { Roster } from "./Roster.ts"
import * as VoteChannel from "./VoteChannel.ts"

export interface Options {
  readonly voters: ReadonlyArray<MemberId>
  readonly lease: Duration.Input
  /** Lets tests substitute a faulty voter. */
  readonly judge?: typeof Voter.judge | undefined
}

/** Announces that a leader has released its leases. */
const Vacant = Broadcast.define({ name: "shoal/leader/vacant", schema: Schema.String, urgent: true })

type Election = Elections.Election<Ballot.Ballot>

const resignTimeout = "1 second"
const maxFirstCandidate = 2 ** 47

export const make = Effect.fnUntraced(function*(
  options: Options
): Effect.fn.Return<Elections.Elections<Ballot.Ballot>, never, Membership | Scope.Scope> {
  const { judge = Voter.judge } = options
  const membership = yield* Membership
  const clock = yield* Clock.Clock
  const random = yield* Random.Random
  const scope = yield* Effect.scope
  const { id } = yield* membership.self
  const lease = Duration.toMillis(options.lease)
  const settings = TextHash.hash([lease, ...[...options.voters].sort()].join("\n"))
  const now = () => monotonicMillis(clock)
  const roster = new Roster()
  /** The state to report while this member cannot participate. */
  let excluded: Leadership.Leadership | undefined = Leadership.none
  const wakes = yield* Queue.sliding<void>(1)
  const wake = () => void Queue.offerUnsafe(wakes, undefined)
  const alarm = Alarm.make({ clock, scope, ring: wake })
  // Batches can encode only integers, so times are rounded. Candidate numbers are consecutive to keep batches small.
  const times = () => ({ now: Math.floor(now()), wall: Math.floor(clock.currentTimeMillisUnsafe()) })
  let lastCandidate = Math.floor(random.nextDoubleUnsafe() * maxFirstCandidate)
  const ballots = new Map<number, Ballot.Ballot>()
  const own = options.voters.includes(id) ? Voter.make({ lease, now: now() }) : undefined
  const channel = yield* VoteChannel.make({
    voters: options.voters,
    settings,
    votes: () => own !== undefined && excluded?.vacancy === undefined,
    onAsk: (ask, from) => own && judge(own, ask, { from, now: now() }),
    onAnswer: (answer, from, hasSameSettings) => {
      const ballot = ballots.get(answer.candidate)
      if (ballot?.voters.includes(from) !== true) return
      if (hasSameSettings) Ballot.recordVote(ballot, from, answer)
      else Ballot.recordMismatch(ballot, from)
      wake()
    }
  })

  const requests: Array<Voter.LeaseRequest> = []
  const step = (election: Election, self: Member, older: number): Effect.Effect<void> => {
    const { machine } = election
    if (excluded !== undefined || self.status === "left") {
      return elections.publish(election, excluded ?? Leadership.none)
    }
    const wish = Ballot.step(machine, { ...times(), older, isObserver: election.isObserver })
    if (wish !== undefined) requests.push(requestOf(election, wish))
    const leads = machine.state === "leads"
    return elections.publish(election, {
      leader: leads ? id : Ballot.leader(machine),
      term: leads ? { fence: machine.fence } : undefined,
      vacancy: leads ? undefined : vacancyOf(election, roster)
    })
  }
  const all = Effect.gen(function*() {
    const self = yield* membership.self
    const older = roster.older(self)
    let due = Infinity
    for (const election of elections.all.values()) {
      yield* step(election, self, older)
      const { machine } = election
      due = Math.min(due, machine.now + machine.due - machine.time)
    }
    const outgoing = requests.splice(0).filter(({ candidate, wish }) => wish === "release" || ballots.has(candidate))
    if (outgoing.length > 0) yield* Effect.forkIn(channel.ask(outgoing), scope)
    if (excluded === undefined && self.status !== "left") yield* alarm.arm(Math.ceil(due))
  })
  const elections: Elections.Elections<Ballot.Ballot> = yield* Elections.make<Ballot.Ballot>({
    open: () => Ballot.make({ candidate: ++lastCandidate, voters: options.voters, lease, ...times() }),
    begin: ({ machine }) =>
      Effect.sync(() => {
        ballots.set(machine.candidate, machine)
        wake()
      }),
    refresh: Effect.fnUntraced(function*(election) {
      const self = yield* membership.self
      yield* step(election, self, roster.older(self))
      if (requests.length > 0) wake()
    }),
    resign: (election) => {
      const { machine, name } = election
      ballots.delete(machine.candidate)
      return machine.state === "follows"
        ? Effect.void
        : channel.ask([requestOf(election, "release")]).pipe(
          Effect.andThen(Effect.ignore(membership.broadcast(Vacant, keyOf(name)))),
          Effect.timeoutOption(resignTimeout),
          Effect.asVoid
        )
    }
  })

  const hurry = (isMeant: (election: Election) => boolean) =>
    Effect.sync(() => {
      for (const election of elections.all.values()) if (isMeant(election)) Ballot.pollNow(election.machine)
      wake()
    })
  const vacated = Stream.runForEach(
    membership.messages(Vacant),
    ({ value }) => hurry(({ name }) => keyOf(name) === value)
  )

  const exclude = (state: Leadership.Leadership) =>
    Effect.suspend(() => {
      excluded = state
      return all
    })
  const follow = Stream.runForEach(membership.changes, (change) =>
    Effect.suspend(() => {
      roster.apply(change)
      if (change._tag === "Left" && own !== undefined) Voter.left(own, change.member.id, now())
      const gone = endOf(change)
      return hurry(({ state }) => gone !== undefined && state.leader === gone)
    }))
  const begin = Effect.andThen(
    elections.awaitContact(membership.ready),
    Effect.suspend(() => {
      excluded = undefined
      return Effect.forever(Effect.andThen(all, Queue.take(wakes)))
    })
  )
  const taken = Effect.catch(membership.conflict, (conflict) => exclude(nameInUse(conflict)))
  yield* Effect.raceAllFirst([follow, begin, taken, channel.run, Effect.eventually(vacated)]).pipe(
    Effect.ensuring(Effect.suspend(() => exclude(excluded ?? Leadership.none))),
    (run) => Background.fork("voter elections", run)
  )
  return elections
})

const requestOf = (
  { machine: { candidate, fence, time }, name }: Election,
  wish: Voter.LeaseAction
): Voter.LeaseRequest => ({ election: Voter.electionId(keyOf(name)), candidate, wish, at: time, fence })

const endOf = (change: Change): MemberId | undefined =>
  change._tag === "Left" || change._tag === "Failed" || change._tag === "Replaced" ? change.member.id : undefined

const vacancyOf = ({ machine, name }: Election, roster: Roster): Leadership.Vacancy | undefined => {
  const [other] = machine.others.keys()
  if (other !== undefined) return new Leadership.OtherVoters({ election: name, voter: other })
  const answered = Ballot.responsiveVoters(machine)
  const needed = Ballot.majority(machine.voters.length)
  if (answered.length >= needed || machine.time < machine.begun + machine.lease) return undefined
  const missing = machine.voters.filter((voter) => !answered.includes(voter))
    .map((voter) => ({ voter, reason: roster.has(voter) ? "silent" : "absent" } as const))
  return new Leadership.NoMajority({ election: name, needed, answered, missing })
}
