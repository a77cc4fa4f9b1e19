/** The `Handover` service, which transfers the master role on request or at shutdown.
 *
 * The successor copies the master's state while the master still accepts writes. The master then pauses writes and
 * grants the next reign, and the successor copies the last changes. `HandoverState` is the protocol for both sides,
 * `HandoverDriver` connects it to the election, and `HandoverParts` copies the state. Invariants: H1 (a handover loses
 * no write, and never has two writers). */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import { monotonicTime } from "../../actor/MonotonicClock.ts"
import type { BootId, MemberId } from "../../swim/Member.ts"
import { ClusterActor } from "../ClusterActor.ts"
import { type Busy, HandoverRefused, NotMaster } from "../ClusterError.ts"
import type { Reign } from "../election/Reign.ts"
import type { Node, Topology } from "../election/Topology.ts"
import * as Metrics from "../Metrics.ts"
import * as HandoverDriver from "./HandoverDriver.ts"

export { Busy, HandoverRefused, NotMaster } from "../ClusterError.ts"

/** A completed handover: the new reign, and how long writes were paused in milliseconds. */
export interface HandedOver {
  readonly reign: Reign
  readonly closedMs: number
}

/** Controls how this node gives up the master role. */
export class Handover extends Context.Service<Handover, {
  /** Transfers the master role to the member `to`. If the handover is rejected, nothing changes, and the error's
   * `detail` tells the requester why. */
  readonly transfer: (to: MemberId) => Effect.Effect<HandedOver, HandoverRefused | NotMaster | Busy>
  /** Runs on every node at shutdown. A master transfers its role to the highest-ranked node that accepts it. If that
   * takes more than 2 seconds (15 with `Roles.layer`), the effect is interrupted and the remaining nodes elect a master. */
  readonly retire: Effect.Effect<void>
}>()("shoal/cluster/Handover") {}

type Actor = ClusterActor["Service"]
type Replace = (own: Handover["Service"]) => Handover["Service"]

const Replacement: Context.Reference<Replace> = Context.Reference<Replace>("shoal/cluster/Replacement", {
  defaultValue: () => (own) => own
})

/** Customizes handovers. Provide this layer to `Roles.layer` or `Node.layer`. `own` is the default implementation.
 *
 * @example
 * declare const tellBalancer: Effect.Effect<void>
 * const notify = Handover.replace((own) => ({ ...own, retire: Effect.andThen(tellBalancer, own.retire) }))
 * const node = Node.layer({ name: "n1" }).pipe(Layer.provide(notify)) */
export const replace = (make: (own: Handover["Service"]) => Handover["Service"]): Layer.Layer<never> =>
  Layer.succeed(Replacement, make)

const transfer = Effect.fn("Handover.transfer")(function*(actor: Actor, to: MemberId) {
  const began = yield* Clock.currentTimeMillis
  const answer = yield* actor.ask({ _tag: "HandoverAsked", to })
  if (answer._tag === "NotMaster") return yield* new NotMaster({ reign: answer.reign })
  if (answer._tag !== "HandoverEnded") {
    return yield* Effect.die(new Error(`unexpected response to a handover request: ${answer._tag}`))
  }
  const outcome = answer.refused?.reason ?? "done"
  const took = (yield* Clock.currentTimeMillis) - began
  yield* Metric.update(Metric.withAttributes(Metrics.handovers, { outcome }), took)
  if (answer.closedMs > 0) yield* Metric.update(Metrics.closed, answer.closedMs)
  if (answer.reign !== undefined) return { reign: answer.reign, closedMs: answer.closedMs }
  return yield* new HandoverRefused(answer.refused ?? { reason: "aborted", detail: "the handover was aborted" })
})

const retryInterval = "100 millis"
/** How long a master that holds state waits for a successor to appear, in milliseconds. A member that has just
 * restarted may not have been found yet. */
const appearanceTime = 3000

/** Lists the members that may succeed this one, in rank order. If this member holds state, those that have loaded it come
 * first, and then those that have since started on another release, because the others are likely to stop next. */
const candidatesOf = (actor: Actor, { active, nodes }: Topology, holdsState: boolean): ReadonlyArray<Node> => {
  const candidates = active.filter((node) => node.eligible && node.id !== actor.self.id)
  const own = nodes.get(actor.self.id)
  if (!holdsState || own === undefined) return candidates

  const loadedParts = (node: Node): number =>
    [...actor.parts.values()].filter(({ state }) => state?.isPrepared(node)).length
  const isUpgraded = ({ meta, startedAt }: Node): boolean =>
    meta?.release !== own.meta?.release && startedAt > own.startedAt
  return candidates.sort((a, b) => loadedParts(b) - loadedParts(a) || Number(isUpgraded(b)) - Number(isUpgraded(a)))
}

/** Asks the membership, because a newcomer may already act as a replica before it reaches this member's topology. */
const knowsOthers = ({ membership }: Actor): Effect.Effect<boolean> =>
  Effect.suspend(() =>
    membership.isAdmitting?.() === true ? Effect.succeed(true) : Effect.map(membership.members, (all) => all.length > 1)
  )

/** The responses of a retiring master's candidates. */
interface Refusals {
  /** The last one from each process, which is logged only once. */
  readonly reasons: Map<BootId, string>
  /** The processes that are leaving too. */
  readonly leavers: Set<BootId>
}

/** Offers the role to each candidate in turn. Returns true once another member has it. */
const offerRole = Effect.fnUntraced(function*(actor: Actor, candidates: ReadonlyArray<Node>, refusals: Refusals) {
  for (const { bootId, id, member } of candidates) {
    if (member.status !== "alive") continue
    const result = yield* Effect.result(transfer(actor, id))
    if (Result.isSuccess(result) || result.failure._tag === "NotMaster") return true

    if (actor.peek(({ handover }) => handover.leaver?.bootId === bootId)) refusals.leavers.add(bootId)
    const { message: reason } = result.failure
    if (refusals.reasons.get(bootId) === reason) continue
    refusals.reasons.set(bootId, reason)
    yield* Effect.annotateLogs(Effect.logWarning("could not hand over the master role"), { to: id, reason })
  }
  return false
})

/** Tries each successor once. A master that holds an application's state, which would be lost with it, keeps trying until
 * it is interrupted. */
const retire = (actor: Actor): Effect.Effect<void> =>
  Effect.gen(function*() {
    const began = yield* monotonicTime
    const refusals: Refusals = { reasons: new Map(), leavers: new Set() }
    while (true) {
      const holdsState = [...actor.parts.values()].some(({ state }) => state?.needsSuccessor())
      const { isMaster, isSuccessor, topology } = yield* actor.read(({ handover, role, topology }) => ({
        isMaster: role === "master",
        isSuccessor: HandoverDriver.isFollowing(handover),
        topology
      }))
      // A handover to this member that is already under way can still make it master.
      if (!isMaster && !isSuccessor) return

      const ranked = isMaster ? candidatesOf(actor, topology, holdsState) : []
      const candidates = ranked.filter(({ bootId }) => !refusals.leavers.has(bootId))
      if (yield* offerRole(actor, candidates, refusals)) return

      const mayAppear = (yield* knowsOthers(actor)) && (yield* monotonicTime) < began + appearanceTime
      const isWorthWaiting = holdsState && (candidates.length > 0 || mayAppear)
      if (isMaster && !isWorthWaiting) return
      yield* Effect.sleep(retryInterval)
    }
  }).pipe(Effect.ignore)

const make: Effect.Effect<Handover["Service"], never, ClusterActor> = Effect.gen(function*() {
  const actor = yield* ClusterActor
  return (yield* Replacement)({ transfer: (to) => transfer(actor, to), retire: retire(actor) })
})

/** The default implementation, including any override from `replace`. */
export const layerActor: Layer.Layer<Handover, never, ClusterActor> = Layer.effect(Handover, make)

/** Returns the service from the context, or creates one if it is missing. */
export const current: Effect.Effect<Handover["Service"], never, ClusterActor> = Effect.flatMap(
  Effect.serviceOption(Handover),
  Option.match({ onNone: () => make, onSome: Effect.succeed })
)
