/** A replicated in-memory map with lifetimes and atomic updates. Builds on `Roles.layer` or `Node.layer`.
 *
 * The master accepts the writes, and every member can read, write and watch the map. */
import type * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import type * as Option from "effect/Option"
import type { InvalidEntry } from "../replicated/MapCodec.ts"
import type { WriteOptions } from "../replicated/MapWrites.ts"
import * as Replicated from "../replicated/Replicated.ts"
import type { Action, Entry } from "../replicated/Updates.ts"
import type { NoMaster } from "./ClusterError.ts"
import type { ClusterManager } from "./ClusterManager.ts"

export type { Loss } from "../replicated/Holder.ts"
export { InvalidEntry } from "../replicated/MapCodec.ts"
export type { Change, MapEvent } from "../replicated/MapReads.ts"
export type { WriteOptions } from "../replicated/MapWrites.ts"
export { NoCopy } from "../replicated/Reader.ts"
export type { MapOptions } from "../replicated/Replicated.ts"
export type { Action, Entry } from "../replicated/Updates.ts"
export { NoMaster, NotMaster } from "./ClusterError.ts"

/** A map that every member can use. It adds `transact` to the calls of `Handover.SharedMap`. */
export interface SharedMap<A> extends Replicated.SharedMap<A> {
  /** Atomically reads an entry and its lifetime, applies the action that `f` chooses, and returns the result of `f`.
   * `f` runs again whenever another write got there first, so it must have no side effects. The action is applied at
   * most once, and after `NoMaster` it may have been. If `f` throws, the call fails with `InvalidEntry`. */
  readonly transact: <B>(
    key: string,
    f: (entry: Option.Option<Entry<A>>) => readonly [result: B, action: Action<A>]
  ) => Effect.Effect<B, InvalidEntry | NoMaster>
}

/** The action that leaves an entry and its lifetime unchanged. */
export const keep: Action<never> = { _tag: "Keep" }

/** The action that removes an entry. */
export const remove: Action<never> = { _tag: "Remove" }

/** The action that stores a value. Without `ttl`, an existing entry keeps its lifetime and a new one never expires.
 * `Duration.infinity` removes the lifetime. */
export const set = <A>(value: A, options?: WriteOptions): Action<A> => ({ _tag: "Set", value, ttl: options?.ttl })

/** Provides a `SharedMap` as the service `key`. The map starts empty, and a handover loses no update. After a partition,
 * the two sides merge by key. It is the same map as a `Handover.layerMap` with that key.
 *
 * @example
 * class Leases extends Context.Service<Leases, SharedMap.SharedMap<string>>()("Leases") {}
 * const leases = SharedMap.layer(Leases, { schema: Schema.String })
 * const acquire = Leases.use(({ transact }) =>
 *   transact("job", (entry) => Option.isSome(entry) ? [false, SharedMap.keep] : [true, SharedMap.set("a", { ttl: "10 seconds" })])
 * )
 * const program = Effect.provide(acquire, leases) */
export const layer = <Id, A, I>(
  key: Context.Key<Id, SharedMap<A>>,
  options: Replicated.MapOptions<A, I>
): Layer.Layer<Id, never, ClusterManager> => Replicated.layerMap(key, options)
