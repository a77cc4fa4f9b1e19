/** Stores function bundles in `bundles/SHA256` and their asset parts in `files/SHA256`.
 *
 * A bundle is present only when all its parts are. Files are verified before first use, before they count as a
 * copy, and after a function fails to start. Invariants: R4 (a bundle is stored before its version). */
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import type { Store, StoreError } from "../cluster/Store.ts"
import * as AssetIndex from "../functions/AssetIndex.ts"
import { BlobStore, split, type Stock, stock } from "./BlobStore.ts"
import { NoCopy } from "./CatalogRpc.ts"

const breadth = 4

export interface Bundles {
  /** Whether the bundle and all its parts are on this disk. */
  readonly holds: (digest: string) => boolean
  /** Detects files that another program has deleted. */
  readonly audit: Effect.Effect<void>
  /** The bundle's local path. Valid only after `holds` or `ensure` has succeeded. */
  readonly location: (digest: string) => string
  /** Stores a bundle and returns its digest. Uses the overflow store if the disk is full. */
  readonly put: (bytes: Uint8Array) => Effect.Effect<string, StoreError>
  /** Streams a bundle or asset part in chunks for a peer. */
  readonly pieces: (digest: string) => Stream.Stream<Uint8Array, NoCopy>
  /** Fetches the bundle if it is missing. Passing `holder` tries that node first and also requires a verified,
   * durable copy. */
  readonly ensure: (digest: string, holder?: string) => Effect.Effect<void, NoCopy>
  /** Verifies a bundle and refetches any corrupt or missing files. Returns whether a repair was needed. */
  readonly repair: (digest: string) => Effect.Effect<boolean, NoCopy>
  /** Whether the bundle was corrupted or deleted and has not been restored. */
  readonly isLost: (digest: string) => boolean
  /** Verifies the files that were skipped at startup. */
  readonly examine: Effect.Effect<void>
  /** Deletes files that have been unreferenced for longer than the grace period. */
  readonly sweep: (isNeeded: (digest: string) => boolean) => Effect.Effect<void>
  /** Returns the asset parts that local bundles reference. */
  readonly neededParts: () => ReadonlySet<string>
  /** Returns the bundle's asset index, if it has one. */
  readonly index: (digest: string) => Effect.Effect<AssetIndex.Index | undefined, NoCopy>
  readonly parts: Stock
}

const noParts: ReadonlyArray<string> = []

export const make = Effect.fnUntraced(function*(store: Store["Service"], spare?: Store["Service"]) {
  const digests = yield* Digest.Digest
  const made = new Map<string, ReadonlyArray<string>>()
  const learn = (digest: string, bytes: Uint8Array) => {
    const index = Result.getOrElse(AssetIndex.decode(bytes), () => undefined)
    if (index !== undefined) made.set(digest, index.parts.map((part) => part.digest))
  }
  const whole = yield* stock(new BlobStore({ store, digests, folder: "bundles/", learn, spare }))
  const parts = yield* stock(new BlobStore({ store, digests, folder: "files/" }))
  yield* parts.shelf.note
  // If there are parts, read the bundles now to find out which parts are still referenced.
  yield* parts.shelf.seen.size > 0 ? whole.shelf.open : whole.shelf.postpone
  const { seen } = whole.shelf
  const partsOf = (digest: string) => made.get(digest) ?? noParts
  const neededParts = () => new Set([...made.values()].flat())
  const ensure: Bundles["ensure"] = Effect.fnUntraced(function*(digest, holder) {
    yield* whole.ensure(digest, holder)
    yield* Effect.forEach(partsOf(digest), (part) => parts.ensure(part, holder), {
      concurrency: breadth,
      discard: true
    })
  })
  const read = Effect.fnUntraced(function*(digest: string) {
    const bytes = yield* (seen.has(digest) ? whole : parts).shelf.read(digest)
    return Option.isSome(bytes) ? bytes.value : yield* new NoCopy({ detail: "this node does not have the bundle" })
  })
  const bundles: Bundles = {
    holds: (digest) => whole.shelf.holds(digest) && partsOf(digest).every((part) => parts.shelf.holds(part)),
    audit: Effect.andThen(whole.shelf.audit, parts.shelf.audit),
    isLost: (digest) => whole.shelf.lost.has(digest) || partsOf(digest).some((part) => parts.shelf.lost.has(part)),
    location: (digest) => whole.shelf.location(digest),
    put: Effect.fnUntraced(function*(bytes) {
      const digest = yield* digests.digestHex(Digest.sha256, bytes)
      yield* whole.shelf.put(digest, bytes)
      return digest
    }),
    pieces: (digest) =>
      Stream.unwrap(Effect.map(read(digest), (bytes) => Stream.fromIterable(split(bytes)))).pipe(Stream.rechunk(1)),
    ensure,
    repair: Effect.fnUntraced(function*(digest) {
      const sound = yield* whole.shelf.check(digest)
      const checks = yield* Effect.forEach(partsOf(digest), (part) => parts.shelf.check(part), { concurrency: breadth })
      if (sound && checks.every(Boolean)) return false
      yield* ensure(digest)
      return true
    }),
    examine: whole.shelf.examine,
    sweep: Effect.fnUntraced(function*(isNeeded) {
      yield* whole.shelf.sweep(isNeeded)
      for (const digest of made.keys()) {
        if (!seen.has(digest) && !whole.shelf.lost.has(digest)) made.delete(digest)
      }
      const needed = neededParts()
      yield* parts.shelf.sweep((digest) => needed.has(digest))
    }),
    neededParts,
    index: Effect.fnUntraced(function*(digest) {
      if (!made.has(digest)) return undefined
      return Result.getOrElse(AssetIndex.decode(yield* read(digest)), () => undefined)
    }),
    parts
  }
  return bundles
})
