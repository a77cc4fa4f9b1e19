/** Stores the blobs of snapshots on this node, reads missing ones from peers, and deletes those that nothing needs.
 *
 * It never stores a blob in the disk's reserve. */
import * as Arr from "effect/Array"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import { monotonicTime } from "../../library/actor/MonotonicClock.ts"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import type { Store } from "../../library/cluster/Store.ts"
import { BlobStore, split } from "../catalog/BlobStore.ts"
import { Catalog } from "../catalog/Catalog.ts"
import { NoCopy } from "../catalog/CatalogRpc.ts"
import * as BlobBatch from "./BlobBatch.ts"
import * as Snapshots from "./Snapshots.ts"
import * as VolumePeers from "./VolumePeers.ts"
import { indexesOf } from "./VolumeRecord.ts"
import { failed, full, maxBatchBlobs, VolumeError } from "./VolumeRpc.ts"
import type { Blobs, Disk } from "./Volumes.ts"

const concurrency = 8
/** How long a move, an import or a peer's snapshot may take before the blobs that it added first are deleted. */
const pinMs = 3 * 60 * 60_000
/** A snapshot does not reread the blobs that it shares with the previous one, so each is verified this often. */
const scrubMs = 7 * 24 * 60 * 60_000

/** The blobs of one operation on this node. Unless it records a snapshot, those that it added are deleted at its end. */
export interface Session extends Blobs {
  /** Runs the effect that puts the snapshot in the volume's record. */
  readonly record: <A, E, R>(effect: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R>
}

/** Returns a function that downloads a blob from the first node that has it. */
const makeDownload = Effect.fnUntraced(function*({ download }: VolumePeers.VolumePeers) {
  const context = yield* Effect.context<Catalog | ClusterManager | Digest.Digest>()
  let lastSource: string | undefined
  const tryEach = Effect.fnUntraced(function*(digest: string, nodes: Iterable<string>) {
    for (const id of nodes) {
      const bytes = Option.getOrUndefined(yield* Effect.option(download(id, digest)))
      if (bytes === undefined || digest !== (yield* Snapshots.digestOf(bytes))) continue
      lastSource = id
      return bytes
    }
    return undefined
  })
  return Effect.fnUntraced(function*(digest: string, holder?: string) {
    const view = yield* (yield* ClusterManager).view
    const likely = new Set([holder, lastSource].flatMap((id) => id === undefined || id === view.self ? [] : id))
    const found = yield* tryEach(digest, likely)
    if (found !== undefined) return found
    const nodes = VolumePeers.nodesOf(view)
    const keepers = (yield* VolumePeers.all).flatMap(([name, record]) => VolumePeers.keepersOf(nodes, name, record))
    const rest = new Set([...keepers, ...nodes.map(({ id }) => id)]).difference(likely.add(view.self))
    return (yield* tryEach(digest, rest)) ??
      (yield* new VolumeError({
        reason: "unavailable",
        message: "no reachable node has all the files of the snapshot"
      }))
  }, Effect.provideContext(context))
})

/** Decides which blobs are in use, and deletes the others. */
const makeCollector = Effect.fnUntraced(function*(store: Store["Service"], local: BlobStore, read: Blobs["read"]) {
  /** When each blob was last needed by a snapshot that may not have been recorded yet. */
  const pinned = new Map<string, number>()
  /** The blobs that each running operation uses. */
  const sessions = new Set<ReadonlySet<string>>()
  /** A blob cannot be stored again until its deletion has ended. */
  const deleting = new Map<string, Effect.Effect<void>>()
  const isHeld = (digest: string) => pinned.has(digest) || sessions.values().some((used) => used.has(digest))
  const findNeeded = Effect.fnUntraced(function*(indexes: ReadonlyArray<string>) {
    const needed = new Set<string>()
    // A blob is fetched only after the page that lists it, so the local pages account for every local blob.
    for (const index of indexes) yield* Effect.ignore(Stream.runDrain(Snapshots.blobsOf(read, index, needed)))
    return needed
  })
  const collect = Effect.fnUntraced(function*(indexes: ReadonlyArray<string>) {
    const needed = yield* findNeeded(indexes)
    const now = yield* monotonicTime
    for (const [digest, at] of pinned) if (needed.has(digest) || now - at > pinMs) pinned.delete(digest)
    yield* local.sweep((digest) => needed.has(digest) || isHeld(digest))
  })
  const catalog = yield* Catalog
  const discard = Effect.fnUntraced(function*(digests: ReadonlySet<string>) {
    // A session that ends from now on may record a snapshot that the records below do not have yet.
    const running = [...sessions]
    const records = yield* Effect.provideService(VolumePeers.all, Catalog, catalog)
    const needed = yield* findNeeded(records.flatMap(([, record]) => indexesOf(record)))
    for (const digest of digests.difference(needed)) {
      const removal = yield* Effect.cached(Effect.ignore(store.remove(local.at(digest)), { log: "Warn" }))
      if (isHeld(digest) || running.some((used) => used.has(digest))) continue
      local.verifiedAt.delete(digest)
      deleting.set(digest, removal)
      yield* removal
      deleting.delete(digest)
    }
  })
  const pin = (digests: Iterable<string>) =>
    Effect.map(monotonicTime, (now) => {
      for (const digest of digests) pinned.set(digest, now)
    })
  return { collect, deleting, discard, pin, sessions }
})

export const make = Effect.fnUntraced(function*(store: Store["Service"], disk: Disk, remote: VolumePeers.VolumePeers) {
  const { self } = yield* (yield* ClusterManager).view
  const digester = yield* Digest.Digest
  const local = new BlobStore({ store, digests: digester, folder: "blobs/" })
  yield* Effect.orDie(local.scan)
  const has = (digest: string): boolean => local.holds(digest)
  // A corrupt file is set aside by the first attempt to read it.
  const readLocal = (digest: string) =>
    Effect.flatMap(local.read(digest), (bytes) => Effect.fromOption(bytes, () => failed(`${self} has lost a file`)))
  const download = yield* makeDownload(remote)
  const { collect, deleting, discard, pin, sessions } = yield* makeCollector(store, local, readLocal)
  const save = Effect.fnUntraced(function*(digest: string, bytes: Uint8Array) {
    yield* deleting.get(digest) ?? Effect.void
    if (!has(digest) && (yield* disk.room) < bytes.length) {
      return yield* full(`${self} cannot store the snapshot, because its disk is nearly full`)
    }
    yield* Effect.mapError(
      local.put(digest, bytes),
      ({ detail, reason }) => (reason === "Full" ? full : failed)(`${self} cannot store the snapshot: ${detail}`)
    )
  })
  const blobs: Blobs = {
    has,
    put: (digest, bytes) => Effect.andThen(pin([digest]), save(digest, bytes)),
    read: (digest) => Effect.catch(readLocal(digest), () => download(digest))
  }
  const putIfIntact = (digest: string, bytes: Uint8Array) =>
    Effect.flatMap(
      digester.digestHex(Digest.sha256, bytes),
      (actual) => actual === digest ? blobs.put(digest, bytes) : Effect.void
    )
  const keep = Effect.fnUntraced(function*(indexes: ReadonlyArray<string>, holder?: string) {
    const fetch = (digest: string) => Effect.tap(download(digest, holder), (bytes) => blobs.put(digest, bytes))
    const seen = new Set<string>()
    const read = (digest: string) => Effect.catch(readLocal(digest), () => fetch(digest))
    const fetchBatch = Effect.fnUntraced(function*(digests: ReadonlyArray<string>) {
      if (digests.length > 1 && holder !== undefined && holder !== self) {
        // `fetch` asks the other nodes for the rest, and fails if none has it.
        yield* Effect.catchTag(remote.downloadBatch(holder, digests, putIfIntact), "Unreachable", () => Effect.void)
      }
      for (const digest of digests) if (!has(digest)) yield* fetch(digest)
    })
    const fetchAll = Effect.fnUntraced(function*(digests: ReadonlyArray<string>) {
      yield* pin(digests)
      const missing = digests.filter((digest) => !has(digest))
      const batches = Arr.chunksOf(missing, Math.min(maxBatchBlobs, Math.ceil(missing.length / concurrency)))
      yield* Effect.forEach(batches, fetchBatch, { concurrency, discard: true })
    })
    for (const index of indexes) yield* Stream.runForEachArray(Snapshots.blobsOf(read, index, seen), fetchAll)
  })
  /** If the disk is full, blobs go to the node `overflow`. */
  const session = Effect.fnUntraced(function*(overflow?: string) {
    const used = new Set<string>()
    const added = new Set<string>()
    const sent = new Set<string>()
    sessions.add(used)
    yield* Effect.addFinalizer(() =>
      Effect.suspend(() => sessions.delete(used) && added.size > 0 ? discard(added) : Effect.void)
    )
    const put: Blobs["put"] = (digest, bytes) => {
      if (sent.has(digest)) return Effect.void
      used.add(digest)
      if (!has(digest)) added.add(digest)
      return Effect.catchIf(
        save(digest, bytes),
        ({ isFull }) => isFull === true,
        (error) =>
          overflow === undefined
            ? Effect.fail(error)
            : Effect.map(remote.send(overflow, { _tag: "Put", bytes }), () => void sent.add(digest))
      )
    }
    // A change that could not be confirmed may still reach the record.
    const record: Session["record"] = (effect) =>
      Effect.onExit(
        effect,
        (exit) => Effect.andThen(pin(Exit.isSuccess(exit) ? [] : used), Effect.sync(() => added.clear()))
      )
    const read = (digest: string) => Effect.catch(readLocal(digest), () => download(digest, overflow))
    return { put, record, read, has: (digest) => has(digest) || sent.has(digest) } satisfies Session
  })
  const holds = (index: string): Effect.Effect<boolean> =>
    Stream.runHead(Stream.filter(Snapshots.blobsOf(readLocal, index, new Set()), (digest) => !has(digest))).pipe(
      Effect.match({ onSuccess: Option.isNone, onFailure: () => false })
    )
  let unscrubbed = local.verifiedAt.keys()
  let scrubbedAt = yield* monotonicTime
  const scrub = Effect.gen(function*() {
    const now = yield* monotonicTime
    for (const stepMs = scrubMs / (local.verifiedAt.size + 1); scrubbedAt + stepMs < now; scrubbedAt += stepMs) {
      const { value: digest } = unscrubbed.next()
      if (digest === undefined) unscrubbed = local.verifiedAt.keys()
      else yield* local.check(digest)
    }
  })
  const serve = (digest: string) =>
    Stream.unwrap(Effect.map(local.read(digest), (bytes) =>
      Option.isNone(bytes)
        ? Stream.fail(new NoCopy({ detail: `${self} does not have the file` }))
        : Stream.rechunk(Stream.fromIterable(split(bytes.value)), 1)))
  const serveBatch = (digests: ReadonlyArray<string>) =>
    BlobBatch.encode(digests, (digest) => Effect.map(local.read(digest), Option.getOrUndefined))
  return { audit: local.audit, blobs, collect, holds, keep, readLocal, scrub, serve, serveBatch, session }
})
