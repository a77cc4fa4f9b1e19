/** Makes the master the leader of every election, while it holds the lease. Without one, each reign is one term. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Background from "../../actor/Background.ts"
import { monotonicMillis } from "../../actor/MonotonicClock.ts"
import * as Fence from "../../membership/lease/Fence.ts"
import type { BootId } from "../../swim/Member.ts"
import { type ClusterActor, itemKey as nodeItemKey } from "../ClusterActor.ts"
import * as Reign from "../election/Reign.ts"
import { type ClusterRoles, Roles } from "../election/RolesService.ts"
import * as ManagerInternals from "../ManagerInternals.ts"
import * as Elections from "./Elections.ts"
import * as FailingWork from "./FailingWork.ts"
import type { Leadership } from "./Leadership.ts"
import * as Leased from "./Leased.ts"
import * as MasterLease from "./MasterLease.ts"

const stateOf = ({ reign, role, self }: ClusterRoles, { isObserver }: Elections.Election<void>): Leadership => {
  const leads = !isObserver && reign !== undefined && role === "master" && Reign.isHeldBy(reign, self)
  return {
    leader: reign?.id,
    term: leads ? { fence: Fence.ofTerm(reign.epoch, self.bootId) } : undefined,
    vacancy: undefined
  }
}

/** An epoch that counts from 1 is far below the Unix time in seconds. One that started at that time stays above half of it
 * for decades. */
const countsFromOne = (epoch: number, seconds: number): boolean => 2 * epoch < seconds

/** How many members a failed leader offers the master role to. */
const maxSuccessors = 3

/** Hands the master role to the next member by age, wrapping around, so that every member gets a turn at work that keeps
 * failing. Returns whether the role has moved. */
const handOver = Effect.fnUntraced(function*(
  { actor, handover }: ManagerInternals.ManagerInternals,
  except?: ReadonlySet<BootId>
): Effect.fn.Return<boolean> {
  const members = actor.peek(({ topology }) => topology.active)
  const own = members.findIndex(({ id }) => id === actor.self.id)
  const successors = [...members.slice(own + 1), ...members.slice(0, own)]
    .filter(({ bootId, eligible, member }) => eligible && member.status === "alive" && except?.has(bootId) !== true)
  for (const { id } of successors.slice(0, maxSuccessors)) {
    const result = yield* Effect.result(handover.transfer(id))
    if (Result.isSuccess(result) || result.failure._tag === "NotMaster") return Result.isSuccess(result)
    yield* Effect.annotateLogs(Effect.logWarning("could not hand over the master role"), {
      to: id,
      reason: result.failure.message
    })
  }
  return false
})

/** A failure of a leader's work. */
export interface Failure {
  readonly name: string
  /** How long the work had been running, in milliseconds. */
  readonly ranMs: number
}

/** Function nodes keep their epochs on disk, and their successors may not run this program. */
const findLibraryManager = (roles: Roles["Service"]): Effect.Effect<ManagerInternals.ManagerInternals | undefined> =>
  Effect.map(ManagerInternals.find(roles), (found) => found?.actor.tiers.itemKey === nodeItemKey ? undefined : found)

/** Returns a failure handler that moves the role, even if that ends the terms of other work. */
export const moveFailingWork: Effect.Effect<(failure: Failure) => Effect.Effect<void>, never, Roles | Scope.Scope> =
  Effect.gen(function*() {
    const roles = yield* Roles
    const internals = yield* findLibraryManager(roles)
    if (internals === undefined) {
      yield* Effect.logWarning("moveFailingWork needs Roles.layer; a function node keeps its role when work fails")
      return () => Effect.void
    }
    const { actor } = internals
    const all = new Map<string, FailingWork.FailingWork>()
    const isRunning = (run: BootId) =>
      actor.peek(({ topology }) => topology.active.some(({ bootId }) => bootId === run))
    const observe = ({ reign }: ClusterRoles) =>
      Clock.clockWith((clock) =>
        Effect.sync(() => {
          if (reign === undefined) return
          const observation = { reign, own: actor.self.bootId, now: monotonicMillis(clock), isRunning }
          for (const work of all.values()) FailingWork.observe(work, observation)
        })
      )
    yield* Background.fork("leader task watch", Stream.runForEach(roles.changes, observe))
    return Effect.fnUntraced(function*({ name, ranMs }) {
      const work = all.get(name) ?? FailingWork.make()
      all.set(name, work)
      if (!FailingWork.fail(work, ranMs) || !(yield* handOver(internals, work.tried))) return
      FailingWork.moved(work, actor.self.bootId)
      yield* Effect.annotateLogs(Effect.logWarning("handed over the master role because a leader task keeps failing"), {
        election: name
      })
    })
  })

/** The campaigns on each member, which may build this strategy more than once. */
const campaigns = new WeakMap<ClusterActor["Service"], number>()

export const make = Effect.fnUntraced(function*(
  isLeased: boolean
): Effect.fn.Return<
  Elections.Elections<void> & { readonly stepDown: Effect.Effect<void> },
  never,
  Roles | Scope.Scope
> {
  const roles = yield* Roles
  // A test double has no members to ask.
  const manager = isLeased ? yield* ManagerInternals.find(roles) : undefined
  const lease = manager && (yield* MasterLease.get(manager.actor))
  const internals = yield* findLibraryManager(roles)
  const actor = internals?.actor
  /** The epoch of this member's latest term. */
  let issued: number | undefined
  /** `Roles.layer` loses its epoch when every member stops. Before the first term, the master therefore starts a new
   * reign at the current time, and later masters count up from there. */
  const update = (election: Elections.Election<void>, now: ClusterRoles): Effect.Effect<void> =>
    Clock.clockWith((clock) => {
      const state = stateOf(now, election)
      if (lease !== undefined) return elections.publish(election, Leased.restrict(lease, election.name, state))
      if (state.term === undefined || now.reign === undefined) return elections.publish(election, state)
      const seconds = Math.floor(clock.currentTimeMillisUnsafe() / 1000)
      if (actor !== undefined && now.reign.epoch !== issued && countsFromOne(now.reign.epoch, seconds)) {
        return Effect.andThen(
          elections.publish(election, { ...state, term: undefined }),
          actor.post({ _tag: "EpochSeen", epoch: seconds, written: true })
        )
      }
      issued = now.reign.epoch
      return elections.publish(election, state)
    })
  const count = ({ isObserver }: Elections.Election<void>, change: number) =>
    Effect.sync(() => {
      if (actor !== undefined && !isObserver) campaigns.set(actor, (campaigns.get(actor) ?? 0) + change)
    })
  const elections: Elections.Elections<void> = yield* Elections.make<void>({
    open: () => undefined,
    begin: (election) =>
      Effect.flatMap(Effect.andThen(count(election, 1), roles.current), (now) => update(election, now)),
    refresh: (election) =>
      lease === undefined ? Effect.void : Effect.flatMap(roles.current, (now) => update(election, now)),
    occupy: () => lease?.occupy,
    resign: (election) => count(election, -1)
  })
  const follow = (now: ClusterRoles) =>
    Effect.forEach([...elections.all.values()], (election) => update(election, now), { discard: true })
  yield* Background.fork("node elections", Stream.runForEach(roles.changes, follow))
  if (lease !== undefined) {
    yield* Background.fork("node terms", Stream.runForEach(lease.changes, () => Effect.flatMap(roles.current, follow)))
  }
  // A handover ends every term on this member, so work that is still running keeps the role here.
  const stepDown = Effect.suspend(() =>
    internals !== undefined && campaigns.get(internals.actor) === 0 ? Effect.asVoid(handOver(internals)) : Effect.void
  )
  return { ...elections, stepDown }
})
