/** A map of strings with current reads and listings, which `KeyValues` and `PersistenceStore` build on.
 *
 * A listing comes from this member's copy, which lags the master. The member therefore writes a marker first, and reads
 * until the marker arrives. Entries and markers have different key prefixes. */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import { identity } from "effect/Function"
import * as Option from "effect/Option"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import * as PeerTimeout from "../actor/PeerTimeout.ts"
import { ClusterActor } from "../cluster/ClusterActor.ts"
import type { NoMaster } from "../cluster/ClusterError.ts"
import type { InvalidEntry } from "../replicated/MapCodec.ts"
import { NoCopy } from "../replicated/Reader.ts"
import type { SharedMap } from "../replicated/Replicated.ts"

export type Failure = InvalidEntry | NoCopy | NoMaster

export interface TextStore {
  readonly get: (key: string) => Effect.Effect<string | undefined, Failure>
  readonly set: (key: string, text: string, ttl?: Duration.Duration) => Effect.Effect<void, Failure>
  readonly remove: (key: string) => Effect.Effect<void, Failure>
  /** Atomically changes an existing entry, and returns its new text. */
  readonly modify: (key: string, f: (text: string) => string) => Effect.Effect<string | undefined, Failure>
  /** Reflects every write that completed before the call. */
  readonly keys: Effect.Effect<ReadonlyArray<string>, Failure>
  readonly clear: (prefix: string) => Effect.Effect<void, Failure>
}

/** How many calls of a bulk operation run at once. Concurrent writes share requests. */
export const concurrency = 256

const entryPrefix = ":"
const listingTimeout = "5 minutes"

const stored = (key: string): string => entryPrefix + key

/** Lists the keys as of the moment that `marker` is written, or later. */
const list = Effect.fnUntraced(function*(
  map: SharedMap<string>,
  marker: { readonly key: string; readonly value: string }
): Effect.fn.Return<ReadonlyArray<string>, Failure> {
  const isMarked = yield* map.set(marker.key, marker.value, { ttl: listingTimeout }).pipe(
    Effect.as(true),
    // A full map rejects the marker, and must still be possible to clear.
    Effect.catchTag("InvalidEntry", ({ message }) =>
      Effect.logWarning("a store's listing may miss recent writes").pipe(
        Effect.annotateLogs({ cause: message }),
        Effect.as(false)
      ))
  )
  const keys = new Set<string>()
  let isSynced = false
  let isCurrent = !isMarked
  yield* Stream.runForEachWhile(map.entries, (event) =>
    Effect.sync(() => {
      if (event._tag === "Reset") keys.clear()
      if (event._tag === "Reset" || event._tag === "Synced") isSynced = event._tag === "Synced"
      else if (event._tag === "Remove") keys.delete(event.key)
      else keys.add(event.key)
      isCurrent ||= event._tag === "Set" && event.key === marker.key && event.value === marker.value
      return !(isSynced && isCurrent)
    }))
  return [...keys].filter((key) => key.startsWith(entryPrefix)).map((key) => key.slice(entryPrefix.length))
})

/** Starts over if the master changes. Its successor restores writes in any order, so the marker could overtake some. */
const withinOneReign = <A>(
  actor: ClusterActor["Service"],
  listing: Effect.Effect<A, Failure>
): Effect.Effect<A, Failure> =>
  Effect.gen(function*() {
    const current = () => actor.peek(({ election }) => election.reign)
    while (true) {
      const reign = current()
      const changed = Stream.runDrain(Stream.takeUntil(actor.views, () => current() !== reign))
      const result = yield* Effect.raceFirst(Effect.asSome(listing), Effect.as(changed, Option.none()))
      if (Option.isSome(result) && current() === reign) return result.value
    }
  })

export const make = Effect.fnUntraced(function*(
  map: SharedMap<string>,
  reads: "latest" | "local"
): Effect.fn.Return<TextStore, never, ClusterActor> {
  const actor = yield* ClusterActor
  const { bootId } = actor.self
  // A member has one marker, so it runs one listing at a time.
  const lock = yield* Semaphore.make(1)
  let listings = 0
  const keys = Effect.suspend(() => list(map, { key: `listing/${bootId}`, value: String(++listings) })).pipe(
    (listing) => withinOneReign(actor, listing),
    lock.withPermits(1),
    (listing) =>
      PeerTimeout.orElse(listing, {
        duration: listingTimeout,
        orElse: () => new NoCopy({ reason: "unavailable", detail: `got no current copy within ${listingTimeout}` })
      })
  )
  const remove: TextStore["remove"] = (key) => map.remove(stored(key))
  const modify: TextStore["modify"] = (key, f) =>
    Effect.map(map.update(stored(key), Option.map(f)), Option.getOrUndefined)
  return {
    get: (key) => reads === "latest" ? modify(key, identity) : Effect.map(map.get(stored(key)), Option.getOrUndefined),
    set: (key, text, ttl) => map.set(stored(key), text, { ttl }),
    remove,
    modify,
    keys,
    clear: (prefix) =>
      Effect.flatMap(
        keys,
        (all) => Effect.forEach(all.filter((key) => key.startsWith(prefix)), remove, { concurrency, discard: true })
      )
  }
})
