/** Elections by voters: fixed members that grant leases, so that no two members lead at once.
 *
 * Job: carries what `Ballot` asks and `Voter` answers, as messages of the membership; looks at every ballot in time.
 * Boundary: `Ballot` and `Voter` decide. A member that has left, or whose name is taken, neither leads nor votes. */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Random from "effect/Random"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Alarm from "../../membership/Alarm.ts"
import * as Broadcast from "../../membership/Broadcast.ts"
import type { Change } from "../../membership/Changes.ts"
import { Membership } from "../../membership/Membership.ts"
import { type MemberId, MemberIdSchema } from "../../swim/Member.ts"
import * as TextHash from "../../swim/TextHash.ts"
import * as Ballot from "./Ballot.ts"
import * as Elections from "./Elections.ts"
import { keyOf, nameInUse } from "./GossipElections.ts"
import * as Leadership from "./Leadership.ts"
import { Roster } from "./Roster.ts"
import * as Voter from "./Voter.ts"

export interface Options {
  readonly voters: ReadonlyArray<MemberId>
  readonly lease: Duration.Input
  /** How a voter judges; tests replace it by broken ones. */
  readonly judge?: typeof Voter.judge | undefined
}

const Ask = Broadcast.define({
  name: "shoal/leader/ask",
  schema: Schema.Struct({
    election: Schema.String,
    candidate: Schema.Finite,
    wish: Schema.Literals(["look", "hold", "release"]),
    at: Schema.Finite,
    fence: Schema.Finite,
    /** the voters and the lease that the candidate knows */
    settings: Schema.Finite
  }),
  urgent: true
})

const Answer = Broadcast.define({
  name: "shoal/leader/answer",
  schema: Schema.Struct({
    election: Schema.String,
    candidate: Schema.Finite,
    at: Schema.Finite,
    granted: Schema.Boolean,
    fence: Schema.Finite,
    holder: Schema.optionalKey(MemberIdSchema),
    left: Schema.Finite,
    settings: Schema.Finite
  }),
  urgent: true
})

/** A leader has given its leases back. */
const Vacant = Broadcast.define({ name: "shoal/leader/vacant", schema: Schema.String, urgent: true })

type Election = Elections.Election<Ballot.Ballot>

/** Messages to one voter that wait for their acknowledgement; beyond that it receives none but the last. */
const maxWaiting = 4
const resigning = "1 second"
const maxCandidate = 2 ** 48 - 1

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
  const now = () => Alarm.monotonicMillis(clock)
  const roster = new Roster()
  /** why this member takes no part */
  let excluded: Leadership.Leadership | undefined = Leadership.none
  const wakes = yield* Queue.sliding<void>(1)
  const wake = () => void Queue.offerUnsafe(wakes, undefined)
  const alarm = Alarm.make({ clock, scope, ring: wake })
  const waiting = new Map<string, number>()

  const send = ({ machine, name }: Election, voter: MemberId, wish: Voter.Wish) =>
    Effect.suspend(() => {
      const key = `${voter}\n${name}`
      const before = waiting.get(key) ?? 0
      if (before >= maxWaiting && wish !== "release") return Effect.void
      const { candidate, fence, time } = machine
      waiting.set(key, before + 1)
      return membership.send(voter, Ask, { election: keyOf(name), candidate, wish, at: time, fence, settings }).pipe(
        Effect.ignore,
        Effect.ensuring(Effect.sync(() => {
          const left = (waiting.get(key) ?? 1) - 1
          if (left > 0) waiting.set(key, left)
          else waiting.delete(key)
        }))
      )
    })
  const ask = (election: Election, wish: Voter.Wish) =>
    Effect.forEach(options.voters, (voter) => send(election, voter, wish), {
      concurrency: "unbounded",
      discard: true
    })

  const step = Effect.fnUntraced(function*(election: Election): Effect.fn.Return<void> {
    const { machine } = election
    const self = yield* membership.self
    if (excluded !== undefined || self.status === "left") {
      return yield* elections.publish(election, excluded ?? Leadership.none)
    }
    const wish = Ballot.look(machine, {
      now: now(),
      wall: clock.currentTimeMillisUnsafe(),
      older: roster.older(self)
    })
    const leads = machine.state === "leads"
    yield* elections.publish(election, {
      leader: leads ? id : Ballot.leader(machine),
      term: leads ? { fence: machine.fence } : undefined,
      vacancy: leads ? undefined : vacancyOf(election, roster)
    })
    if (wish !== undefined) yield* Effect.forkIn(ask(election, wish), scope)
  })
  const all = Effect.gen(function*() {
    yield* Effect.forEach([...elections.all.values()], step, { discard: true })
    const due = Math.min(...Array.from(elections.all.values(), ({ machine }) => machine.due - machine.time))
    if (excluded === undefined && due < Infinity) yield* alarm.arm(now() + Math.max(0, due))
  })
  const elections: Elections.Elections<Ballot.Ballot> = Elections.make<Ballot.Ballot>({
    open: () =>
      Ballot.make({
        candidate: 1 + Math.floor(random.nextDoubleUnsafe() * maxCandidate),
        voters: options.voters,
        lease,
        now: now(),
        wall: clock.currentTimeMillisUnsafe()
      }),
    begin: () => Effect.sync(wake),
    refresh: step,
    resign: (election) => {
      const { machine, name } = election
      return machine.state === "follows"
        ? Effect.void
        : ask(election, "release").pipe(
          Effect.andThen(Effect.ignore(membership.broadcast(Vacant, keyOf(name)))),
          Effect.timeoutOption(resigning),
          Effect.asVoid
        )
    }
  })

  const own = options.voters.includes(id) ? Voter.make({ lease, now: now() }) : undefined
  const vote = Stream.runForEach(membership.messages(Ask), ({ origin, value }) =>
    Effect.suspend(() => {
      if (own === undefined || excluded?.vacancy !== undefined) return Effect.void
      const answer = value.settings === settings
        ? judge(own, value, { from: origin, now: now() })
        : Voter.refuse(value)
      return answer === undefined
        ? Effect.void
        : Effect.forkIn(Effect.ignore(membership.send(origin, Answer, { ...answer, settings })), scope)
    }))
  const hear = Stream.runForEach(membership.messages(Answer), ({ origin, value }) =>
    Effect.sync(() => {
      for (const { machine, name } of elections.all.values()) {
        if (keyOf(name) !== value.election || machine.candidate !== value.candidate) continue
        if (value.settings === settings) Ballot.hear(machine, origin, value)
        else Ballot.differs(machine, origin)
        wake()
      }
    }))

  const hurry = (isMeant: (election: Election) => boolean) =>
    Effect.sync(() => {
      for (const election of elections.all.values()) if (isMeant(election)) Ballot.hurry(election.machine)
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
    membership.ready,
    Effect.suspend(() => {
      excluded = undefined
      return Effect.forever(Effect.andThen(all, Queue.take(wakes)))
    })
  )
  const taken = Effect.catch(membership.conflict, (conflict) => exclude(nameInUse(conflict)))
  const reading = [vote, hear, vacated].map(Effect.eventually) // a reader that fell behind begins again
  yield* Effect.raceAllFirst([follow, begin, taken, ...reading]).pipe(
    Effect.ensuring(Effect.suspend(() => exclude(excluded ?? Leadership.none))),
    Effect.forkScoped
  )
  return elections
})

const endOf = (change: Change): MemberId | undefined =>
  change._tag === "Left" || change._tag === "Failed" || change._tag === "Replaced" ? change.member.id : undefined

const vacancyOf = ({ machine, name }: Election, roster: Roster): Leadership.Vacancy | undefined => {
  const [other] = machine.others.keys()
  if (other !== undefined) return new Leadership.OtherVoters({ election: name, voter: other })
  const answered = Ballot.answering(machine)
  const needed = Ballot.majority(machine.voters.length)
  if (answered.length >= needed || machine.time < machine.begun + machine.lease) return undefined
  const missing = machine.voters.filter((voter) => !answered.includes(voter))
    .map((voter) => ({ voter, reason: roster.has(voter) ? "silent" : "absent" } as const))
  return new Leadership.NoMajority({ election: name, needed, answered, missing })
}
