/** Keeps each volume's snapshots on three machines, and deletes the blobs that no snapshot needs.
 *
 * A node that is no longer responsible for a volume keeps its blobs until every node that is has confirmed its own
 * copy. Invariants: V2. */
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as Problems from "../../library/cluster/Problems.ts"
import type { Store } from "../../library/cluster/Store.ts"
import { monotonicTime } from "../../library/membership/Alarm.ts"
import { BlobStore, split, withFetching } from "../catalog/BlobStore.ts"
import { CatalogNode } from "../catalog/CatalogNode.ts"
import { CatalogPeers } from "../catalog/CatalogPeers.ts"
import { NoCopy } from "../catalog/CatalogRpc.ts"
import * as Snapshots from "./Snapshots.ts"
import * as VolumePeers from "./VolumePeers.ts"
import type { VolumeRecord } from "./VolumeRecord.ts"
import { failed, VolumeError } from "./VolumeRpc.ts"
import type { Blobs } from "./Volumes.ts"

const concurrency = 8
/** How long a snapshot, a move or an import may take before the blobs that it added first are deleted. */
const pinMs = 3 * 60 * 60_000

const indexesOf = ({ snapshots }: VolumeRecord) => [...new Set(snapshots.map(({ index }) => index))]

const open = Effect.fnUntraced(function*(store: Store["Service"], { download }: VolumePeers.VolumePeers) {
  const { peers } = yield* CatalogNode
  const { self } = yield* peers.view
  const local = new BlobStore({ store, digests: yield* Digest.Digest, folder: "blobs/" })
  yield* Effect.orDie(local.scan)
  const { ensure } = yield* Effect.provideService(withFetching(local), CatalogPeers, { ...peers, download })
  /** When each blob was last needed by a snapshot that may not have been recorded yet. */
  const pinned = new Map<string, number>()
  const pin = (digest: string) => Effect.map(monotonicTime, (now) => void pinned.set(digest, now))
  const fetch = (digest: string, holder = self as string): Effect.Effect<void, VolumeError> =>
    Effect.andThen(pin(digest), () => local.holds(digest) ? Effect.void : ensure(digest, holder)).pipe(
      Effect.mapError(({ detail, disk }) =>
        disk === true
          ? failed(`${self} cannot store the snapshot: ${detail}`)
          : new VolumeError({ reason: "unavailable", message: "no reachable node has all the files of the snapshot" })
      )
    )
  const readLocal = (digest: string) =>
    Effect.flatMap(local.read(digest), (bytes) => Effect.fromOption(bytes, () => failed(`${self} has lost a file`)))
  // A corrupt file is set aside by the first attempt to read it.
  const readFrom = (holder?: string) => (digest: string) =>
    Effect.catch(readLocal(digest), () => Effect.andThen(fetch(digest, holder), readLocal(digest)))
  const blobs: Blobs = {
    put: (digest, bytes) =>
      Effect.mapError(
        Effect.andThen(pin(digest), local.put(digest, bytes)),
        ({ detail }) => failed(`${self} cannot store the snapshot: ${detail}`)
      ),
    has: (digest) => Effect.andThen(pin(digest), local.check(digest)),
    read: readFrom()
  }
  const keep = (indexes: ReadonlyArray<string>, holder?: string): Effect.Effect<void, VolumeError> =>
    Effect.suspend(() => {
      const seen = new Set<string>()
      return Stream.flatMap(Stream.fromIterable(indexes), (index) => Snapshots.blobsOf(readFrom(holder), index, seen))
        .pipe(Stream.mapEffect((digest) => fetch(digest, holder), { concurrency, unordered: true }), Stream.runDrain)
    })
  const collect = Effect.fnUntraced(function*(indexes: ReadonlyArray<string>) {
    const [needed, now] = [new Set<string>(), yield* monotonicTime]
    // A blob is fetched only after the page that lists it, so the local pages account for every local blob.
    for (const index of indexes) yield* Effect.ignore(Stream.runDrain(Snapshots.blobsOf(readLocal, index, needed)))
    for (const [digest, at] of pinned) if (needed.has(digest) || now - at > pinMs) pinned.delete(digest)
    yield* local.sweep((digest) => needed.has(digest) || pinned.has(digest))
  })
  const serve = (digest: string) =>
    Stream.unwrap(Effect.map(local.read(digest), (bytes) =>
      Option.isNone(bytes)
        ? Stream.fail(new NoCopy({ detail: `${self} does not have the file` }))
        : Stream.rechunk(Stream.fromIterable(split(bytes.value)), 1)))
  return { blobs, collect, keep, local, serve }
})

export const make = Effect.fnUntraced(function*(store: Store["Service"], remote: VolumePeers.VolumePeers) {
  const { peers: { view } } = yield* CatalogNode
  const { self } = yield* view
  const { blobs, collect, keep, local, serve } = yield* open(store, remote)

  /** Copies snapshots from this node, and returns the failures. */
  const copyTo = (nodes: ReadonlyArray<string>, indexes: ReadonlyArray<string>) =>
    Effect.map(
      Effect.forEach(
        nodes.filter((id) => id !== self),
        (id) =>
          Effect.match(remote.send(id, { _tag: "Keep", indexes, holder: self }), {
            onSuccess: () => [],
            onFailure: ({ message }) => [message]
          }),
        { concurrency }
      ),
      (failures) => failures.flat()
    )

  /** Returns whether this node still needs the volume's snapshots. */
  const repair = Effect.fnUntraced(function*(name: string, record: VolumeRecord) {
    const [current, indexes] = [yield* view, indexesOf(record)]
    const keepers = VolumePeers.keepersOf(VolumePeers.nodesOf(current), name, record)
    const isKeeper = keepers.includes(self)
    const kept = yield* Effect.isSuccess(
      Problems.track<VolumeError>(`snapshots ${name}`, ({ message }) => ({
        check: "volumes",
        message: `cannot keep a copy of the snapshots of ${name}: ${message}`,
        remedy: "Start any nodes that are down, or free up disk space. The node keeps trying.",
        isWarning: true
      }))(isKeeper ? keep(indexes, VolumePeers.ownerOf(current, record)) : Effect.void)
    )
    if (isKeeper) return { isNeeded: true, isDone: kept }
    const isDone = !indexes.some((index) => local.holds(index)) || (yield* copyTo(keepers, indexes)).length === 0
    return { isNeeded: !isDone, isDone }
  })

  /** Returns false if some copies are still missing. */
  const maintain = Effect.gen(function*() {
    yield* local.audit
    const results = yield* Effect.forEach(
      yield* VolumePeers.all,
      ([name, record]) => Effect.map(repair(name, record), (result) => ({ ...result, name }))
    )
    const handed = new Set(results.filter(({ isNeeded }) => !isNeeded).map(({ name }) => name))
    yield* collect((yield* VolumePeers.all).flatMap(([name, record]) => handed.has(name) ? [] : indexesOf(record)))
    return results.every(({ isDone }) => isDone)
  })

  const handOver = Effect.gen(function*() {
    const others = VolumePeers.nodesOf(yield* view).filter(({ id }) => id !== self)
    for (const [name, record] of yield* VolumePeers.all) {
      const indexes = indexesOf(record).filter((index) => local.holds(index))
      for (
        const cause of indexes.length === 0
          ? []
          : yield* copyTo(VolumePeers.keepersOf(others, name, record), indexes)
      ) {
        yield* Effect.annotateLogs(Effect.logWarning("could not hand over a volume's snapshots"), {
          function: name,
          cause
        })
      }
    }
  })
  return { blobs, copyTo, handOver, keep, maintain, serve }
})

export type SnapshotStore = Effect.Success<ReturnType<typeof make>>
