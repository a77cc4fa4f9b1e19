/** Hands the master role, and the application's state, to a successor. Builds on `Roles.layer` or `Node.layer`. */
import type * as Context from "effect/Context"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import type * as Schema from "effect/Schema"
import type * as Stream from "effect/Stream"
import { ClusterActor } from "../cluster/ClusterActor.ts"
import type { NoMaster, NotMaster } from "../cluster/ClusterError.ts"
import type { ClusterManager } from "../cluster/ClusterManager.ts"
import { current, Handover } from "../cluster/Handover.ts"
import type { Loss } from "./Holder.ts"
import * as States from "./States.ts"

export { Busy, current, type HandedOver, Handover, HandoverRefused, NotMaster, replace } from "../cluster/Handover.ts"
export type { Loss } from "./Holder.ts"
export { type Change, InvalidEntry, NoCopy } from "./States.ts"

/** A value that the master owns. `get`, `update` and `modify` wait during a handover and while a new master looks for
 * the newest copy. They fail with `NotMaster` on any other member. Treat the value as immutable. */
export interface State<A> {
  readonly get: Effect.Effect<A, NotMaster>
  readonly update: (f: (value: A) => A) => Effect.Effect<void, NotMaster>
  /** Atomically replaces the value and returns a result. */
  readonly modify: <B>(f: (value: A) => readonly [result: B, value: A]) => Effect.Effect<B, NotMaster>
  /** This member's own copy. On a replica, it may be stale. It is `None` on a worker, and until a replica has received
   * its first copy. */
  readonly copy: Effect.Effect<Option.Option<A>>
}

/** A `State` that every member can read and watch. */
export interface ReplicatedState<A> extends State<A> {
  /** Reads this member's copy. A worker reads its cache, which its replica fills. The value may be stale. */
  readonly read: Effect.Effect<A, States.NoCopy>
  /** Emits the current value, then each value that is replicated. A slow consumer receives only the latest. */
  readonly changes: Stream.Stream<A>
  /** Emits the losses that this member detects, starting with the last 16. */
  readonly losses: Stream.Stream<Loss>
}

/** A map that the master owns and every member can use. Only the keys that change are replicated. Treat the values as
 * immutable. */
export interface ReplicatedMap<A> {
  /** Reads this member's copy. A worker reads its cache, and then its replica. The value may be stale. */
  readonly get: (key: string) => Effect.Effect<Option.Option<A>, States.NoCopy>
  /** Sends a write to the master, and retries for five seconds. After `NoMaster`, the write may have taken effect. */
  readonly set: (key: string, value: A) => Effect.Effect<void, States.InvalidEntry | NoMaster>
  readonly remove: (key: string) => Effect.Effect<void, States.InvalidEntry | NoMaster>
  /** Atomically replaces or removes a value and returns a result. Works only on the master. */
  readonly modify: <B>(
    key: string,
    f: (value: Option.Option<A>) => readonly [result: B, value: Option.Option<A>]
  ) => Effect.Effect<B, States.InvalidEntry | NotMaster>
  /** Every entry, if this member holds a full copy. The cost grows with the size of the map. */
  readonly copy: Effect.Effect<Option.Option<ReadonlyMap<string, A>>>
  /** Emits later changes as they reach this member. Changes to one key may be combined. It emits `Reset` when this
   * member first loads the map, and if the member or the consumer falls too far behind. */
  readonly changes: Stream.Stream<States.Change<A>>
  /** Emits the losses that this member detects, starting with the last 16. */
  readonly losses: Stream.Stream<Loss>
}

/** Options for `layerMap`. */
export interface MapOptions<A, I> {
  /** Encodes each value, synchronously. A key and its JSON may be up to 1 MiB, and the whole map up to 256 MiB. */
  readonly schema: Schema.Codec<A, I>
  /** The minimum time between batches of changes. A crash loses the changes since the last batch. Default: 100 ms. */
  readonly replicateEvery?: Duration.Input | undefined
}

/** Options for `layerState`. */
export interface StateOptions<A, I> {
  /** Encodes the value for other members. The encoded value may be up to 15 MiB of JSON. A successor that cannot decode
   * it refuses the handover. */
  readonly schema: Schema.Codec<A, I>
  /** The value that a master starts with if no reachable member has a copy. */
  readonly initial: NoInfer<A>
  /** The minimum time between copies of the value. A crash loses the changes since the last copy. Default: 1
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
 * each side has its own master, and only one side's updates survive. The value is copied whole, so use `layerMap` for
 * more than about 100 KiB. Declare the service as a `ReplicatedState` to read it on every member.
 *
 * @example
 * class Visits extends Context.Service<Visits, Handover.State<number>>()("Visits") {}
 * const visits = Handover.layerState(Visits, { schema: Schema.Int, initial: 0 }) */
export const layerState = <Id, A, I>(
  key: Context.Key<Id, State<A>>,
  options: StateOptions<A, I>
): Layer.Layer<Id, never, ClusterManager> => Layer.effect(key, withActor(States.makeValue(key.key, options)))

/** Provides a `ReplicatedMap` as the service `key`, with the guarantees of `layerState`. The map starts empty.
 *
 * @example
 * class Prices extends Context.Service<Prices, Handover.ReplicatedMap<number>>()("Prices") {}
 * const prices = Handover.layerMap(Prices, { schema: Schema.Int }) */
export const layerMap = <Id, A, I>(
  key: Context.Key<Id, ReplicatedMap<A>>,
  options: MapOptions<A, I>
): Layer.Layer<Id, never, ClusterManager> => Layer.effect(key, withActor(States.makeMap(key.key, options)))
