/** The code of the functions: bundles, and the parts that the files of a function are made of.
 *
 * Job: what is needed of a bundle is one thing here, though it may be many files: a bundle that is an index (`Files`) is here
 * when all its parts are. Bundles are verified soon after the start, before they are used for the first time, before a deploy or
 * a peer relies on them, and when a function did not start; parts as well, except at the start.
 * Boundary: which bundles are needed is the catalog's knowledge, how files are kept and fetched is in `Shelf`. Files:
 * `bundles/SHA256`, `files/SHA256`. Invariants: R4 (a bundle is on the disk before its version is). */
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import type { Store, StoreError } from "../cluster/Store.ts"
import * as AssetIndex from "../functions/AssetIndex.ts"
import { BlobStore, split, type Stock, stock } from "./BlobStore.ts"
import { NoCopy } from "./CatalogRpc.ts"

/** Files fetched at once. */
const breadth = 4

export interface Bundles {
  /** Whether the bundle and all its parts are on this disk. */
  readonly holds: (digest: string) => boolean
  /** Detects files that another program has deleted. */
  readonly audit: Effect.Effect<void>
  /** The file on this machine; only after `holds` or `ensure`. */
  readonly location: (digest: string) => string
  /** Takes in a bundle; its digest. With a full disk it is kept elsewhere for a while. */
  readonly put: (bytes: Uint8Array) => Effect.Effect<string, StoreError>
  /** The bundle or part in pieces, for a peer. */
  readonly pieces: (digest: string) => Stream.Stream<Uint8Array, NoCopy>
  /** The bundle is here, fetched if need be. With a `holder`, who is asked first, a copy is about to be counted on: then
   * the file is looked at too. */
  readonly ensure: (digest: string, holder?: string) => Effect.Effect<void, NoCopy>
  /** After something failed that used the file: true if it was damaged or gone, and is here again. */
  readonly repair: (digest: string) => Effect.Effect<boolean, NoCopy>
  /** It was here, was found damaged or gone, and has not come back. */
  readonly isLost: (digest: string) => boolean
  /** Looks at the files that the start has left for later. */
  readonly examine: Effect.Effect<void>
  /** Removes what has not been needed for a while. */
  readonly sweep: (isNeeded: (digest: string) => boolean) => Effect.Effect<void>
  /** The parts that the bundles here need. */
  readonly neededParts: () => ReadonlySet<string>
  /** The index that a bundle is, if it is one. */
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
  // Which parts are needed stands in the bundles.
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
