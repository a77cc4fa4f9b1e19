/** Transfers the master role on request or at shutdown. `HandoverState` implements the protocol. Invariants: H1. */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import type { MemberId } from "../swim/Member.ts"
import { ClusterActor } from "./ClusterActor.ts"
import { type Busy, HandoverRefused, NotMaster } from "./ClusterError.ts"
import * as Metrics from "./Metrics.ts"
import type { Reign } from "./state/Reign.ts"

export { Busy, HandoverRefused, NotMaster } from "./ClusterError.ts"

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
 * ```ts
 * const notify = Handover.replace((own) => ({ ...own, retire: Effect.andThen(tellBalancer, own.retire) }))
 * const node = Node.layer({ name: "n1" }).pipe(Layer.provide(notify))
 * ``` */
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

/** How many successors a retiring master tries. The first choice may be shutting down too. */
const maxSuccessors = 3

const retire = (actor: Actor): Effect.Effect<void> =>
  Effect.gen(function*() {
    const candidates = yield* actor.read((state) =>
      state.topology.active.filter((node) =>
        node.eligible && node.member.status === "alive" && node.id !== actor.self.id
      )
    )
    for (const { id } of candidates.slice(0, maxSuccessors)) {
      if ((yield* actor.view).role !== "master") return
      const result = yield* Effect.result(transfer(actor, id))
      if (Result.isSuccess(result)) return
      yield* Effect.annotateLogs(Effect.logWarning("could not hand over the master role"), {
        to: id,
        reason: result.failure.message
      })
    }
  }).pipe(Effect.ignore)

const make: Effect.Effect<Handover["Service"], never, ClusterActor> = Effect.gen(function*() {
  const actor = yield* ClusterActor
  return (yield* Replacement)({ transfer: (to) => transfer(actor, to), retire: retire(actor) })
})

/** The default implementation, including any override from `replace`. */
export const layerActor: Layer.Layer<Handover, never, ClusterActor> = Layer.effect(Handover, make)

/** Returns the service from the context, or creates one if it is missing.
 * @internal */
export const current: Effect.Effect<Handover["Service"], never, ClusterActor> = Effect.flatMap(
  Effect.serviceOption(Handover),
  Option.match({ onNone: () => make, onSome: Effect.succeed })
)
