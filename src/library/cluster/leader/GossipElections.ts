/** Runs gossip elections. Each election stores its highest claim in a gossip item.
 *
 * Elections are re-evaluated on every membership change and every 250 ms. A member that has left or has a name
 * conflict stops participating. */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Background from "../../actor/Background.ts"
import { monotonicMillis } from "../../actor/MonotonicClock.ts"
import * as Lease from "../../membership/lease/Lease.ts"
import { Membership, type NameConflict, type TooLarge } from "../../membership/Membership.ts"
import { maxKeyBytes } from "../../swim/Message.ts"
import * as TextHash from "../../swim/TextHash.ts"
import * as Candidate from "./Candidate.ts"
import * as Claim from "./Claim.ts"
import * as Elections from "./Elections.ts"
import * as Leadership from "./Leadership.ts"
import * as Leased from "./Leased.ts"
import { Roster } from "./Roster.ts"

const pollInterval = "250 millis"

const prefix = "leader/"
const hashDigits = 8
const encoder = new TextEncoder()

/** Returns an election's item key. Long names are hashed to fit. */
export const keyOf = (name: string): string => {
  const key = prefix + name
  if (encoder.encode(key).length <= maxKeyBytes) return key
  const hash = [0, 1].map((seed) => TextHash.hash(name, seed).toString(16).padStart(hashDigits, "0")).join("")
  return prefix + hash
}

type Election = Elections.Election<Candidate.Candidate>

export const make = Effect.fnUntraced(function*(options: {
  readonly settle: Duration.Input
  readonly isLeased: boolean
}): Effect.fn.Return<Elections.Elections<Candidate.Candidate>, never, Membership | Scope.Scope> {
  const membership = yield* Membership
  const clock = yield* Clock.Clock
  const { bootId } = yield* membership.self
  const settle = Duration.toMillis(options.settle)
  const roster = new Roster()
  /** The state to report while this member cannot participate. */
  let excluded: Leadership.Leadership | undefined = Leadership.none
  const times = () => ({ now: monotonicMillis(clock), wall: clock.currentTimeMillisUnsafe() })

  const leases = new Map<Election, { readonly lease: Lease.Handle; readonly scope: Scope.Closeable }>()
  const news = yield* Queue.sliding<void>(1)
  const openLease = Effect.fnUntraced(function*(election: Election) {
    if (!options.isLeased || election.isObserver) return
    const scope = yield* Scope.make()
    const { open } = yield* Lease.of(membership)
    const onChange = (): void => void Queue.offerUnsafe(news, undefined)
    leases.set(election, { scope, lease: yield* Scope.provide(open(keyOf(election.name), { onChange }), scope) })
  })

  const step = Effect.fnUntraced(function*(election: Election): Effect.fn.Return<void> {
    const { machine, name } = election
    const lease = leases.get(election)?.lease
    const self = yield* membership.self
    if (excluded !== undefined || self.status === "left") {
      lease?.want(false)
      return yield* elections.publish(election, excluded ?? Leadership.none)
    }
    const claim = Option.getOrUndefined(Option.map(yield* membership.item(keyOf(name)), Claim.fromBytes))
    const holder = claim === undefined || claim.resigned ? undefined : roster.holder(claim.bootId)
    if (election.isObserver) return yield* elections.publish(election, { ...Leadership.none, leader: holder })
    membership.follow?.(keyOf(name), claim && holder !== undefined ? { id: holder, bootId: claim.bootId } : undefined)
    const made = Candidate.step(machine, {
      ...times(),
      claim,
      isHeld: holder !== undefined,
      members: roster.size,
      older: roster.older(self),
      hasLease: lease?.term() !== undefined
    })
    if (made !== undefined) yield* Effect.ignore(membership.setItem(keyOf(name), Claim.toBytes(made)))
    lease?.want(machine.fence !== undefined, machine.fence)
    const elected = {
      leader: machine.fence !== undefined ? self.id : holder,
      term: machine.fence === undefined ? undefined : { fence: machine.fence },
      vacancy: machine.refused ? new Leadership.TooManyElections({ election: name }) : undefined
    }
    yield* elections.publish(election, lease === undefined ? elected : Leased.restrict(lease, name, elected))
  })
  const all = Effect.suspend(() => Effect.forEach([...elections.all.values()], step, { discard: true }))
  const elections: Elections.Elections<Candidate.Candidate> = yield* Elections.make<Candidate.Candidate>({
    open: () => Candidate.make({ bootId, settle, ...times() }),
    begin: (election) => Effect.andThen(openLease(election), step(election)),
    occupy: (election) => leases.get(election)?.lease.occupy,
    refresh: step,
    resign: Effect.fnUntraced(function*(election) {
      const { isObserver, machine, name } = election
      if (!isObserver) membership.follow?.(keyOf(name), undefined)
      const scope = leases.get(election)?.scope
      leases.delete(election)
      if (scope !== undefined) yield* Scope.close(scope, Exit.void)

      const last = Candidate.resignation(machine)
      if (last !== undefined) yield* Effect.ignore(membership.setItem(keyOf(name), Claim.toBytes(last)))
    })
  })

  const exclude = (state: Leadership.Leadership) =>
    Effect.suspend(() => {
      excluded = state
      return all
    })
  const follow = Stream.runForEach(
    membership.changes,
    (change) => Effect.andThen(Effect.sync(() => roster.apply(change)), all)
  )
  const begin = Effect.andThen(
    elections.awaitContact(membership.ready),
    Effect.suspend(() => {
      excluded = undefined
      // Restart the settle period, since other claims may still be in transit.
      for (const { machine } of elections.all.values()) {
        Object.assign(machine, Candidate.make({ bootId, settle, ...times() }))
      }
      return Effect.forever(Effect.andThen(all, Effect.sleep(pollInterval)))
    })
  )
  const taken = Effect.catch(membership.conflict, (conflict) => exclude(nameInUse(conflict)))
  yield* Effect.raceAllFirst([follow, begin, taken, Effect.forever(Effect.andThen(Queue.take(news), all))]).pipe(
    Effect.ensuring(Effect.suspend(() => exclude(excluded ?? Leadership.none))),
    (run) => Background.fork("gossip elections", run)
  )
  return elections
})

/** Takes the election's gossip item, with a value that is lower than every claim. */
export const reserve = ({ setItem }: Membership["Service"], name: string): Effect.Effect<void, TooLarge> =>
  setItem(keyOf(name), Uint8Array.of(0))

export const nameInUse = ({ address, name }: NameConflict): Leadership.Leadership => ({
  ...Leadership.none,
  vacancy: new Leadership.NameInUse({ name, address })
})
