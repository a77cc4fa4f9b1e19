/** Hands the master role, and the application's state, to a successor. Builds on `Roles.layer` or `Node.layer`. */
import type * as Context from "effect/Context"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import type * as Schema from "effect/Schema"
import { ClusterActor } from "../cluster/ClusterActor.ts"
import type { NotMaster } from "../cluster/ClusterError.ts"
import type { ClusterManager } from "../cluster/ClusterManager.ts"
import { current, Handover } from "../cluster/Handover.ts"
import * as MasterState from "./MasterState.ts"

export { Busy, current, type HandedOver, Handover, HandoverRefused, NotMaster, replace } from "../cluster/Handover.ts"

/** A value that the master owns. All operations except `copy` wait while a handover has paused writes, and fail with
 * `NotMaster` on any other member. Treat the value as immutable. */
export interface State<A> {
  readonly get: Effect.Effect<A, NotMaster>
  readonly update: (f: (value: A) => A) => Effect.Effect<void, NotMaster>
  /** Atomically replaces the value and returns a result. */
  readonly modify: <B>(f: (value: A) => readonly [result: B, value: A]) => Effect.Effect<B, NotMaster>
  /** This member's own copy. On a replica, it may be stale. It is `None` on a worker, and until a replica has received
   * its first copy. */
  readonly copy: Effect.Effect<Option.Option<A>>
}

/** Options for `layerState`. */
export interface StateOptions<A, I> {
  /** Encodes the value for other members. The encoded value may be up to 15 MiB of JSON. A successor that cannot decode
   * it refuses the handover. */
  readonly schema: Schema.Codec<A, I>
  /** The value that a master starts with if it has received no copy. */
  readonly initial: NoInfer<A>
  /** How often replicas copy the value, if it has changed. A crash loses the changes since the last copy. Default: 1
   * second. */
  readonly replicateEvery?: Duration.Input | undefined
}

/** The cluster manager's layers also provide its actor, which their public types omit. */
const withActor = <A, R>(effect: Effect.Effect<A, never, R>): Effect.Effect<A, never, Exclude<R, ClusterActor>> =>
  Effect.flatMap(
    Effect.serviceOption(ClusterActor),
    Option.match({
      onNone: () =>
        Effect.die(new Error("Handover needs a running cluster manager; provide Roles.layer or Node.layer")),
      onSome: (actor) => Effect.provideService(effect, ClusterActor, actor)
    })
  )

/** Provides the `Handover` service, which transfers the master role on request.
 *
 * @example Layer.provideMerge(Handover.layer, Roles.layer) */
export const layer: Layer.Layer<Handover, never, ClusterManager> = Layer.effect(Handover, withActor(current))

/** Provides a `State` as the service `key`. A successor becomes master only after it has decoded the final value, so a
 * handover loses no update. If it rejects the value or dies first, the old master keeps its role and its state.
 *
 * Every member that can become master must provide the same keys, and there can be up to 15 of them. During a partition,
 * each side has its own master, and only one side's value survives.
 *
 * @example
 * class Visits extends Context.Service<Visits, Handover.State<number>>()("Visits") {}
 * const visits = Handover.layerState(Visits, { schema: Schema.Int, initial: 0 }) */
export const layerState = <Id, A, I>(
  key: Context.Key<Id, State<A>>,
  options: StateOptions<A, I>
): Layer.Layer<Id, never, ClusterManager> => Layer.effect(key, withActor(MasterState.make(key.key, options)))
