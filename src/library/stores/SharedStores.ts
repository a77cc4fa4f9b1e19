/** Effect's `KeyValueStore`, `Persistence` and `RateLimiter` stores on a replicated map, to replace their memory or Redis
 * layers. Builds on `Roles.layer` or `Node.layer`.
 *
 * The data lives in memory. It survives deploys, and has the guarantees of `SharedMap` during crashes and partitions. */
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { KeyValueStore } from "effect/persistence/KeyValueStore"
import * as Persistence from "effect/persistence/Persistence"
import { RateLimiterStore } from "effect/persistence/RateLimiter"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import { ClusterActor } from "../cluster/ClusterActor.ts"
import type { ClusterManager } from "../cluster/ClusterManager.ts"
import * as Shared from "../cluster/leader/Shared.ts"
import * as RunningManager from "../cluster/RunningManager.ts"
import { Membership } from "../membership/Membership.ts"
import { defaults } from "../replicated/Holder.ts"
import type { MapWrites } from "../replicated/MapWrites.ts"
import * as Replicated from "../replicated/Replicated.ts"
import * as KeyValues from "./KeyValues.ts"
import * as LimiterStore from "./LimiterStore.ts"
import * as PersistenceStore from "./PersistenceStore.ts"
import * as TextStore from "./TextStore.ts"

/** Options for a store, which include those of its map. */
export interface Options extends Omit<Replicated.MapOptions<unknown, unknown>, "schema"> {
  /** Separates stores of the same kind. Members share the store that has the same name. Default: "default". */
  readonly name?: string | undefined
}

/** Options for a store that has plain reads. */
export interface ReadOptions extends Options {
  /** `latest` asks the master, so a read sees every completed write. `local` uses this member's copy or cache, which is
   * faster but may miss the other members' recent writes. Default: `latest`. */
  readonly reads?: "latest" | "local" | undefined
}

type SharedMap<A> = Replicated.SharedMap<A> & Pick<MapWrites<A>, "transact">

/** A layer has an unknown `reads`, or an option that differs from that of another layer of the same store. The layer was
 * not built. */
export class InvalidOptions extends Schema.TaggedError<InvalidOptions>()("InvalidOptions", {
  store: Schema.String,
  option: Schema.String,
  problem: Schema.String
}) {
  override get message(): string {
    return `cannot provide the store "${this.store}": its option \`${this.option}\` ${this.problem}`
  }
}

/** The options that the layers of one store must agree on, in comparable form. */
const settingsOf = (options: ReadOptions): Readonly<Record<string, unknown>> => ({
  reads: options.reads ?? "latest",
  prefer: options.prefer ?? "consistency",
  spreadBy: options.spreadBy,
  startEmptyAfter: Duration.toMillis(options.startEmptyAfter ?? Duration.infinity),
  maxStaleness: Duration.toMillis(options.maxStaleness ?? defaults.maxStaleness),
  replicateEvery: Duration.toMillis(options.replicateEvery ?? defaults.interval)
})

const openMaps = new WeakMap<ClusterActor["Service"], Set<Replicated.Readiness>>()

/** The maps of a member's open stores. */
const mapsOf = (actor: ClusterActor["Service"]): Set<Replicated.Readiness> => {
  const maps = openMaps.get(actor) ?? new Set()
  openMaps.set(actor, maps)
  return maps
}

/** Opens a store's map. Layers with the same name share it, so that a program can provide them more than once. */
const open = Effect.fnUntraced(function*<A, I, B>(
  kind: string,
  { name = "default", ...options }: ReadOptions & { readonly schema: Schema.Codec<A, I> },
  make: (map: SharedMap<A>) => Effect.Effect<B, never, ClusterActor>
): Effect.fn.Return<B, InvalidOptions, ClusterManager | Scope.Scope> {
  const { actor } = yield* RunningManager.get
  const key = Context.Service<SharedMap<A>>(`shoal/${kind}/${name}`)
  const invalid = (option: string, problem: string) => new InvalidOptions({ store: `${kind}/${name}`, option, problem })
  if (![undefined, "latest", "local"].includes(options.reads)) {
    return yield* invalid("reads", `must be "latest" or "local"`)
  }
  const start = Layer.build(Replicated.layerMap(key, options)).pipe(
    Effect.map(Context.get(key)),
    Effect.tap((map) =>
      Effect.acquireRelease(Effect.sync(() => mapsOf(actor).add(map)), (maps) => Effect.sync(() => maps.delete(map)))
    ),
    Effect.flatMap((map) => Effect.provideService(make(map), ClusterActor, actor)),
    Effect.map((store) => ({ store, first: options }))
  )
  const shared = Shared.part(key.key, start, { usesLatest: true })
  const { first, store } = yield* Effect.provideService(shared, Membership, actor.membership)
  const applied = settingsOf(first)
  for (const [option, value] of Object.entries(settingsOf(options))) {
    if (value === applied[option]) continue
    return yield* invalid(option, "differs from another layer's; give them the same options, or different names")
  }
  if (options.onLoss !== undefined && options.onLoss !== first.onLoss) {
    yield* Effect.annotateLogs(Effect.logWarning("ignored onLoss because another layer already provides the store"), {
      store: `${kind}/${name}`
    })
  }
  return store
})

const openTexts = (
  kind: string,
  options: ReadOptions
): Effect.Effect<TextStore.TextStore, InvalidOptions, ClusterManager | Scope.Scope> =>
  open(kind, { ...options, schema: Schema.String }, (map) => TextStore.make(map, options.reads ?? "latest"))

/** Provides Effect's `KeyValueStore`. `modify` is atomic across the cluster, and may run its function more than once.
 * Calls fail with `KeyValueStoreError` while there is no master.
 *
 * @example Layer.provide(SharedStores.layerKeyValueStore(), Roles.layer) */
export const layerKeyValueStore = (
  options: ReadOptions = {}
): Layer.Layer<KeyValueStore, InvalidOptions, ClusterManager> =>
  Layer.effect(KeyValueStore, Effect.map(openTexts("KeyValueStore", options), KeyValues.make))

/** Provides the backing store of Effect's `Persistence`. All store IDs share one map. Calls fail with `PersistenceError`
 * while there is no master. */
export const layerBackingPersistence = (
  options: ReadOptions = {}
): Layer.Layer<Persistence.BackingPersistence, InvalidOptions, ClusterManager> =>
  Layer.effect(Persistence.BackingPersistence, Effect.map(openTexts("Persistence", options), PersistenceStore.make))

/** Provides Effect's `Persistence` on `layerBackingPersistence`, as `PersistedCache` needs it.
 *
 * @example Layer.provide(SharedStores.layerPersistence({ reads: "local" }), Roles.layer) */
export const layerPersistence = (
  options: ReadOptions = {}
): Layer.Layer<Persistence.Persistence, InvalidOptions, ClusterManager> =>
  Layer.provide(Layer.fresh(Persistence.layer), layerBackingPersistence(options))

/** Provides the store of Effect's `RateLimiter`. A limit applies to the whole cluster, and does not depend on wall clocks.
 * Calls fail with the reason `RateLimitStoreError` while there is no master, and may then have used their tokens.
 *
 * @example RateLimiter.layer.pipe(Layer.provide(SharedStores.layerRateLimiterStore()), Layer.provide(Roles.layer)) */
export const layerRateLimiterStore = (
  options: Options = {}
): Layer.Layer<RateLimiterStore, InvalidOptions, ClusterManager> =>
  Layer.effect(
    RateLimiterStore,
    open("RateLimiter", { ...options, schema: LimiterStore.Stored }, LimiterStore.make)
  )

/** Whether every store that is open on this member can serve reads, and has loaded its copy if the member is meant to
 * hold one. Use it in a readiness check, so that a deploy stops the old members only once the new ones have the data. */
export const isReady: Effect.Effect<boolean, never, ClusterManager> = RunningManager.get.pipe(
  Effect.flatMap(({ actor }) => Effect.forEach([...mapsOf(actor)], (map) => map.isReady)),
  Effect.map((all) => !all.includes(false))
)

/** Waits until `isReady` is true. */
export const ready: Effect.Effect<void, never, ClusterManager> = Effect.asVoid(
  Effect.repeat(isReady, { until: (all) => all, schedule: Schedule.spaced("20 millis") })
)
