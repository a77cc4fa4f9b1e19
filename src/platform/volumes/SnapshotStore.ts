/** Keeps each volume's snapshots on three machines.
 *
 * A node that is no longer responsible for a volume keeps its blobs until every node that is has confirmed its own
 * copy. Invariants: V2 (the only copy of a write is never deleted). */
import * as Effect from "effect/Effect"
import * as Background from "../../library/actor/Background.ts"
import * as Problems from "../../library/actor/Problems.ts"
import type { Store } from "../../library/cluster/Store.ts"
import { graceMs } from "../catalog/BlobStore.ts"
import { CatalogNode } from "../catalog/CatalogNode.ts"
import * as SnapshotBlobs from "./SnapshotBlobs.ts"
import * as VolumePeers from "./VolumePeers.ts"
import { indexesOf, type VolumeRecord } from "./VolumeRecord.ts"
import type { VolumeError } from "./VolumeRpc.ts"
import type { Disk, Volumes } from "./Volumes.ts"

const concurrency = 8
/** A node deletes a blob only after it has been unneeded for `graceMs`, so a lease survives a few failed renewals. */
const renewMs = graceMs / 5

export const make = Effect.fnUntraced(function*(store: Store["Service"], disk: Disk, remote: VolumePeers.VolumePeers) {
  const { peers: { view } } = yield* CatalogNode
  const { self } = yield* view
  const { collect, scrub, ...local } = yield* SnapshotBlobs.make(store, disk, remote)
  const { blobs, keep } = local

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

  /** `Keep` pins a snapshot's blobs for a limited time, so repeating it works as a lease. */
  const renewLease = Effect.fnUntraced(function*(name: string, record: VolumeRecord, index: string) {
    const keepers = VolumePeers.keepersOf(VolumePeers.nodesOf(yield* view), name, record)
    const renewOn = (id: string) =>
      (id === self ? keep([index]) : remote.send(id, { _tag: "Keep", indexes: [index], holder: self })).pipe(
        Effect.timeout(renewMs),
        Effect.catch(({ message: cause }) =>
          Effect.annotateLogs(Effect.logWarning("could not renew the lease on a snapshot that is being read"), {
            function: name,
            node: id,
            cause
          })
        )
      )
    yield* Effect.forEach(keepers, renewOn, { concurrency, discard: true })
  })

  const lease: Volumes["lease"] = (name, record, index) =>
    Effect.asVoid(
      Background.fork(
        `snapshot lease of ${name}`,
        Effect.forever(Effect.delay(renewLease(name, record, index), renewMs))
      )
    )

  /** Returns whether this node still needs the volume's snapshots. */
  const repair = Effect.fnUntraced(function*(name: string, record: VolumeRecord) {
    const current = yield* view
    const indexes = indexesOf(record)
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
    const isDone = !indexes.some(blobs.has) || (yield* copyTo(keepers, indexes)).length === 0
    return { isNeeded: !isDone, isDone }
  })

  /** Returns false if some copies are still missing. */
  const maintain = Effect.gen(function*() {
    yield* Effect.andThen(local.audit, scrub)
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
      const indexes = indexesOf(record).filter(blobs.has)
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
  return { ...local, copyTo, handOver, lease, maintain }
})

export type SnapshotStore = Effect.Success<ReturnType<typeof make>>
