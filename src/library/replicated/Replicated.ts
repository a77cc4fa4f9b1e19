/** Maps and values that the master owns and its replicas copy. The public `Handover` and `SharedMap` modules export
 * them. */
import type * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Option from "effect/Option"
import type * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import type * as Stream from "effect/Stream"
import { ClusterActor } from "../cluster/ClusterActor.ts"
import type { InDoubt, NoMaster, NotMaster } from "../cluster/ClusterError.ts"
import type { ClusterManager } from "../cluster/ClusterManager.ts"
import * as Leased from "../cluster/leader/Leased.ts"
import * as RunningManager from "../cluster/RunningManager.ts"
import { defaults, type Loss, type Settings } from "./Holder.ts"
import type { InvalidEntry } from "./MapCodec.ts"
import type { Change, MapEvent } from "./MapReads.ts"
import * as MapService from "./MapService.ts"
import type { WriteOptions } from "./MapWrites.ts"
import type { NoCopy } from "./Reader.ts"
import * as Values from "./SharedValue.ts"

/** A value that the master owns. `get`, `update` and `modify` wait during a handover and while a new master looks for
 * the newest copy. They return once the master's voters have the value, and fail with `NotMaster` on any other member,
 * and on a master without the lease. Treat the value as immutable. */
export interface State<A> {
  readonly get: Effect.Effect<A, NotMaster>
  readonly update: (f: (value: A) => A) => Effect.Effect<void, InDoubt | NotMaster>
  /** Atomically replaces the value and returns a result. */
  readonly modify: <B>(f: (value: A) => readonly [result: B, value: A]) => Effect.Effect<B, InDoubt | NotMaster>
  /** This member's own copy. On a replica, it may be stale. It is `None` on a worker, and until a replica has received
   * its first copy. */
  readonly copy: Effect.Effect<Option.Option<A>>
}

/** A `State` that every member can read and watch. */
export interface ReplicatedState<A> extends State<A> {
  /** Reads this member's copy. A worker reads its cache, which its replica fills. The value is at most `maxStaleness`
   * old, and never older than one that this member has read before. */
  readonly read: Effect.Effect<A, NoCopy>
  /** Emits the current value, then each value that is replicated. A slow consumer receives only the latest. */
  readonly changes: Stream.Stream<A>
  /** Emits the losses that this member detects, starting with the last 16. */
  readonly losses: Stream.Stream<Loss>
}

/** A map that the master owns and every member can use. Only the keys that change are replicated. Treat the values as
 * immutable. */
export interface ReplicatedMap<A> {
  /** Reads this member's copy. A worker reads its cache, and then its replica. The result includes this member's own
   * writes, is at most `maxStaleness` old, and is never older than one that this member has read before. */
  readonly get: (key: string) => Effect.Effect<Option.Option<A>, NoCopy>
  /** Sends a write to the master, and retries for five seconds. After `NoMaster`, the write may have taken effect. */
  readonly set: (key: string, value: A) => Effect.Effect<void, InvalidEntry | NoMaster>
  /** Removes an entry. It is retried like `set`. */
  readonly remove: (key: string) => Effect.Effect<void, InvalidEntry | NoMaster>
  /** Atomically replaces or removes a value and returns a result. It keeps the entry's lifetime, and works only on the
   * master. */
  readonly modify: <B>(
    key: string,
    f: (value: Option.Option<A>) => readonly [result: B, value: Option.Option<A>]
  ) => Effect.Effect<B, InDoubt | InvalidEntry | NotMaster>
  /** Every entry, if this member holds a full copy. It may be stale, and leaves out the values that this member
   * cannot decode. */
  readonly copy: Effect.Effect<Option.Option<ReadonlyMap<string, A>>>
  /** Emits later changes as they reach this member. Changes to one key may be combined. It emits `Reset` when this
   * member first loads the map, if the member or the consumer falls too far behind, and in place of a value that this
   * member cannot decode. */
  readonly changes: Stream.Stream<Change<A>>
  /** Emits the losses that this member detects, starting with the last 16. */
  readonly losses: Stream.Stream<Loss>
}

/** Tells whether a member can take traffic. */
export interface Readiness {
  /** Whether this member can serve reads, and has loaded its copy if it is meant to hold one. */
  readonly isReady: Effect.Effect<boolean>
  /** Waits until `isReady` is true. */
  readonly ready: Effect.Effect<void>
}

/** Everything that `layerState` provides. */
export interface SharedState<A> extends ReplicatedState<A>, Readiness {}

/** The calls of a map, except `transact`, which `SharedMap.SharedMap` adds. */
export interface SharedMap<A> extends ReplicatedMap<A>, Readiness {
  /** Sends a write to the master, and retries for five seconds. After `NoMaster`, the write may have taken effect.
   * Without `ttl`, the entry never expires. */
  readonly set: (
    key: string,
    value: A,
    options?: WriteOptions
  ) => Effect.Effect<void, InvalidEntry | NoMaster>
  /** Atomically replaces or removes a value from any member, and returns the new one. `f` runs again whenever another write
   * got there first, so it must have no side effects. Without `ttl`, the entry keeps its lifetime. The update is applied
   * at most once, and after `NoMaster` it may have been. If it changes nothing and has no `ttl`, it is a read from
   * the master. If `f` throws, that is a defect of this call, and nothing changes. */
  readonly update: (
    key: string,
    f: (value: Option.Option<A>) => Option.Option<A>,
    options?: WriteOptions
  ) => Effect.Effect<Option.Option<A>, InvalidEntry | NoMaster>
  /** Emits `Reset`, every live entry and `Synced`, and then each change. The member holds a full copy while the stream runs. The
   * stream fails whenever a read would. */
  readonly entries: Stream.Stream<MapEvent<A>, NoCopy>
}

/** The options that `layerMap` and `layerState` share. */
export interface ReplicationOptions {
  /** How long a member keeps serving reads after it last knew that it was current, not counting `replicateEvery`. Beyond
   * that, reads fail with `NoCopy`. At least 1 second, and `Duration.infinity` serves old data indefinitely. Default: 5
   * seconds. */
  readonly maxStaleness?: Duration.Input | undefined
  /** With `availability`, the master needs no lease, and answers before it has copied a write. A crash then loses the last
   * writes, and both sides of a partition accept them. Use it for caches, and set it on every member. Default:
   * `consistency`. */
  readonly prefer?: Leased.Preference | undefined
  /** The name of a member tag, such as `zone`. Workers hold further copies, until the copies cover every value of the tag,
   * or as many values as there are replicas plus one. Default: only the oldest members hold copies. */
  readonly spreadBy?: string | undefined
  /** How long a new master without a copy waits for unreachable members that may hold one, with a minimum of 4 seconds. It
   * then starts empty, and reports a `reset` loss. Set it on every member, with `prefer: "availability"`. A negative
   * duration or the number `NaN` is ignored, with a warning. Zero applies, also with a warning, because Effect turns
   * `Duration.seconds(NaN)` into zero. Default: no limit. */
  readonly startEmptyAfter?: Duration.Input | undefined
  /** Runs for each loss, for up to 10 seconds. Unlike a consumer of `losses`, it also sees a loss during shutdown. */
  readonly onLoss?: ((loss: Loss) => Effect.Effect<void>) | undefined
}

/** Options for `SharedMap.layer` and `Handover.layerMap`. */
export interface MapOptions<A, I> extends ReplicationOptions {
  /** Encodes each value, synchronously. A key and its JSON may be up to 1 MiB, and the whole map up to 256 MiB, where
   * each UTF-16 code unit counts as one byte. */
  readonly schema: Schema.Codec<A, I>
  /** With `prefer: "availability"`, the minimum time between batches of changes. A crash can lose the changes since the
   * last batch. Default: 100 ms. */
  readonly replicateEvery?: Duration.Input | undefined
}

/** Options for `layerState`. */
export interface StateOptions<A, I> extends ReplicationOptions {
  /** Encodes the value for other members. The encoded value may be up to 15 MiB of JSON. A successor that cannot decode
   * it refuses the handover. */
  readonly schema: Schema.Codec<A, I>
  /** The value that a master starts with if no reachable member has a copy. */
  readonly initial: NoInfer<A>
  /** With `prefer: "availability"`, the minimum time between copies of the value. A crash loses the changes since the
   * last copy. Default: 1 second. */
  readonly replicateEvery?: Duration.Input | undefined
}

type Services = ClusterActor | ClusterManager | Scope.Scope

const withActor = <A>(
  effect: Effect.Effect<A, never, Services>
): Effect.Effect<A, never, ClusterManager | Scope.Scope> =>
  Effect.flatMap(RunningManager.get, ({ actor }) => Effect.provideService(effect, ClusterActor, actor))

const minStaleness = 1000

/** Effect reads `NaN` as zero, which would discard a state at the first chance. */
const waitLimitOf = (startEmptyAfter: Duration.Input | undefined): Effect.Effect<number | undefined> => {
  if (startEmptyAfter === undefined) return Effect.undefined

  const millis = Duration.toMillis(startEmptyAfter)
  const parts = typeof startEmptyAfter === "object" ? Object.values(startEmptyAfter) : [startEmptyAfter]
  const isValid = millis >= 0 && !parts.some(Number.isNaN)
  if (isValid && millis > 0) return Effect.succeed(millis)

  // Zero is valid, but cannot be told from a `Duration` that was built from `NaN`.
  const warning = isValid
    ? "startEmptyAfter is zero or a Duration of NaN, so unreachable state is discarded after 4 seconds"
    : "ignored startEmptyAfter because it is negative or not a number, so the wait has no limit"
  return Effect.logWarning(warning).pipe(
    Effect.annotateLogs({ remedy: "Set it to a duration such as \"1 minute\"." }),
    Effect.as(isValid ? 0 : undefined)
  )
}

const settingsOf = Effect.fnUntraced(function*(
  { maxStaleness = defaults.maxStaleness, onLoss, prefer, spreadBy, startEmptyAfter }: ReplicationOptions,
  interval: Duration.Input
): Effect.fn.Return<Settings> {
  const isLeased = Leased.isLeased(prefer)
  if (isLeased && startEmptyAfter !== undefined) {
    return yield* Effect.die(new Error(`startEmptyAfter gives up updates, so it needs prefer: "availability"`))
  }
  if (!(Duration.toMillis(maxStaleness) >= minStaleness)) {
    return yield* Effect.die(new Error("maxStaleness must be at least 1 second; for an exact answer, use `update`"))
  }
  return {
    interval: Duration.toMillis(interval),
    maxStaleness: Duration.toMillis(maxStaleness),
    isLeased,
    spreadBy,
    startEmptyAfter: yield* waitLimitOf(startEmptyAfter),
    onLoss: onLoss &&
      ((loss) =>
        Effect.catchDefect(
          Effect.suspend(() => onLoss(loss)),
          (defect) => Effect.logError("the onLoss callback failed", defect)
        ))
  }
})

/** Provides a `State` as the service `key`. A successor becomes master only after it has decoded the final value, so a
 * handover loses no update. If it rejects the value or dies first, the old master keeps its role and its state.
 *
 * A member can provide up to 15 states and maps. During a partition, at most one side accepts updates.
 * The value is copied whole, so use `layerMap` for more than about 100 KiB. Declare the service as a
 * `SharedState` to read it on every member.
 *
 * @example
 * class Visits extends Context.Service<Visits, Handover.State<number>>()("Visits") {}
 * const visits = Handover.layerState(Visits, { schema: Schema.Int, initial: 0 }) */
export const layerState = <Id, A, I>(
  key: Context.Key<Id, State<A>>,
  options: StateOptions<A, I>
): Layer.Layer<Id, never, ClusterManager> =>
  Layer.effect(
    key,
    withActor(
      Effect.flatMap(
        settingsOf(options, options.replicateEvery ?? "1 second"),
        (settings): Effect.Effect<SharedState<A>, never, Services> =>
          Values.make(key.key, options.schema, options.initial, settings)
      )
    )
  )

/** Provides a `SharedMap` as the service `key`. The map starts empty, and a handover loses no update. During a partition,
 * at most one side accepts writes. A value that a member cannot decode fails only the reads of its key.
 *
 * @example
 * class Prices extends Context.Service<Prices, Handover.SharedMap<number>>()("Prices") {}
 * const prices = Handover.layerMap(Prices, { schema: Schema.Int }) */
export const layerMap = <Id, A, I>(
  key: Context.Key<Id, ReplicatedMap<A>>,
  options: MapOptions<A, I>
): Layer.Layer<Id, never, ClusterManager> =>
  Layer.effect(
    key,
    withActor(
      Effect.flatMap(
        settingsOf(options, options.replicateEvery ?? defaults.interval),
        (settings): Effect.Effect<SharedMap<A>, never, Services> => MapService.make(key.key, options.schema, settings)
      )
    )
  )
