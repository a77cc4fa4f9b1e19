/** Stores function bundles in `bundles/SHA256` and their asset parts in `files/SHA256`.
 *
 * A node is considered to have a bundle only if it also has all the bundle's asset parts. Checksums are verified
 * before a file is first used, before a copy is acknowledged, and after a function fails to start. Invariants: R4
 * (a bundle is stored before the version that references it). */
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import * as AssetIndex from "../../contract/AssetIndex.ts"
import type { Store, StoreError } from "../../library/cluster/Store.ts"
import { BlobStore, type FetchingStore, split, withFetching } from "./BlobStore.ts"
import { NoCopy } from "./CatalogRpc.ts"

const maxConcurrency = 4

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
  readonly chunks: (digest: string) => Stream.Stream<Uint8Array, NoCopy>
  /** Fetches the bundle if it is missing. If `holder` is given, that node is asked first, and the call succeeds only
   * once the local copy is verified and on disk. */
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
  /** Returns the asset parts that a local bundle references. */
  readonly partsOf: (digest: string) => ReadonlyArray<string>
  readonly hasIndex: (digest: string) => boolean
  /** Returns the bundle's asset index, if it has one. Does not fetch its parts. */
  readonly index: (digest: string) => Effect.Effect<AssetIndex.Stored | undefined, NoCopy>
  readonly parts: FetchingStore
}

const noParts: ReadonlyArray<string> = []

export const make = Effect.fnUntraced(function*(store: Store["Service"], spare?: Store["Service"]) {
  const digests = yield* Digest.Digest
  const partsByBundle = new Map<string, ReadonlyArray<string>>()
  const learn = (digest: string, bytes: Uint8Array) => {
    const index = Result.getOrElse(AssetIndex.decodeStored(bytes), () => undefined)
    if (index !== undefined) partsByBundle.set(digest, index.parts.map((part) => part.digest))
  }
  const whole = yield* withFetching(new BlobStore({ store, digests, folder: "bundles/", learn, spare }))
  const parts = yield* withFetching(new BlobStore({ store, digests, folder: "files/" }))
  yield* parts.blobs.scan
  yield* whole.blobs.scanAndQueue
  // If there are parts, read the indexes now to find out which parts are still referenced.
  if (parts.blobs.verifiedAt.size > 0) yield* whole.blobs.verifyUrgent(AssetIndex.isIndex)
  const { verifiedAt: seen } = whole.blobs
  const partsOf = (digest: string) => partsByBundle.get(digest) ?? noParts
  const neededParts = () => new Set([...partsByBundle.values()].flat())
  const ensure: Bundles["ensure"] = Effect.fnUntraced(function*(digest, holder) {
    yield* whole.ensure(digest, holder)
    yield* Effect.forEach(partsOf(digest), (part) => parts.ensure(part, holder), {
      concurrency: maxConcurrency,
      discard: true
    })
  })
  const read = Effect.fnUntraced(function*(digest: string) {
    const bytes = yield* (seen.has(digest) ? whole : parts).blobs.read(digest)
    return Option.isSome(bytes) ? bytes.value : yield* new NoCopy({ detail: "this node does not have the bundle" })
  })
  const bundles: Bundles = {
    holds: (digest) => whole.blobs.holds(digest) && partsOf(digest).every((part) => parts.blobs.holds(part)),
    audit: Effect.andThen(whole.blobs.audit, parts.blobs.audit),
    isLost: (digest) => whole.blobs.lost.has(digest) || partsOf(digest).some((part) => parts.blobs.lost.has(part)),
    location: (digest) => whole.blobs.location(digest),
    put: Effect.fnUntraced(function*(bytes) {
      const digest = yield* digests.digestHex(Digest.sha256, bytes)
      yield* whole.blobs.put(digest, bytes)
      return digest
    }),
    chunks: (digest) =>
      Stream.unwrap(Effect.map(read(digest), (bytes) => Stream.fromIterable(split(bytes)))).pipe(Stream.rechunk(1)),
    ensure,
    repair: Effect.fnUntraced(function*(digest) {
      const sound = yield* whole.blobs.check(digest)
      const checks = yield* Effect.forEach(partsOf(digest), (part) => parts.blobs.check(part), {
        concurrency: maxConcurrency
      })
      if (sound && checks.every(Boolean)) return false
      yield* ensure(digest)
      return true
    }),
    examine: whole.blobs.verifyQueued,
    sweep: Effect.fnUntraced(function*(isNeeded) {
      yield* whole.blobs.sweep(isNeeded)
      for (const digest of partsByBundle.keys()) {
        if (!seen.has(digest) && !whole.blobs.lost.has(digest)) partsByBundle.delete(digest)
      }
      const needed = neededParts()
      yield* parts.blobs.sweep((digest) => needed.has(digest))
    }),
    neededParts,
    partsOf,
    hasIndex: (digest) => partsByBundle.has(digest),
    index: Effect.fnUntraced(function*(digest) {
      yield* whole.ensure(digest)
      if (!partsByBundle.has(digest)) return undefined
      return Result.getOrElse(AssetIndex.decodeStored(yield* read(digest)), () => undefined)
    }),
    parts
  }
  return bundles
})
