/** Takes a new snapshot of each volume for a backup, and falls back to the last one if that fails. */
import * as Effect from "effect/Effect"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import type * as Manifest from "../../contract/Manifest.ts"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as Snapshots from "../volumes/Snapshots.ts"
import * as VolumeCopies from "../volumes/VolumeCopies.ts"
import * as VolumePeers from "../volumes/VolumePeers.ts"
import type { VolumeRecord } from "../volumes/VolumeRecord.ts"
import { failed } from "../volumes/VolumeRpc.ts"
import * as Volumes from "../volumes/Volumes.ts"

/** Each snapshot starts a process on the volume's node. */
const concurrency = 2

interface Pace {
  readonly turns: Semaphore.Semaphore
  readonly withinMs: number
}

const takeSnapshot = Effect.fnUntraced(function*(name: Manifest.FunctionName, record: VolumeRecord) {
  const owner = VolumePeers.ownerOf(yield* (yield* ClusterManager).view, record)
  if (owner === undefined) return yield* failed(`its node, ${record.node}, is not running`)
  // Any other reason would push out the user's manual snapshots.
  yield* (yield* Volumes.get).send(owner, { _tag: "Snapshot", name, reason: "hourly" })
  yield* (yield* Catalog).refresh
  const taken = (yield* VolumePeers.find(name))?.snapshots[0]
  if (taken !== undefined && taken.at !== record.snapshots[0]?.at) return taken
  return yield* failed("the record of its new snapshot has not reached this node")
})

const save = Effect.fnUntraced(
  function*({ turns, withinMs }: Pace, name: Manifest.FunctionName, record: VolumeRecord) {
    const { blobs: { read }, lease } = yield* Volumes.get
    const { paths, settings } = record
    const saved = { name, paths, ...settings && { settings } }
    const { problem, snapshot } = yield* turns.withPermits(1)(takeSnapshot(name, record)).pipe(
      Effect.tap(({ index }) => read(index)),
      Effect.timeoutOrElse({ duration: withinMs, orElse: () => Effect.fail(failed("its snapshot timed out")) }),
      Effect.tapError(({ message: cause }) =>
        Effect.annotateLogs(Effect.logWarning("backup lacks a volume's current data"), { function: name, cause })
      ),
      Effect.matchEffect({
        onSuccess: (snapshot) =>
          Effect.succeed({
            snapshot,
            problem: snapshot.omitted === undefined
              ? null
              : snapshot.damaged !== undefined
              ? `it has a damaged SQLite database; see \`shoal volume snapshot ${name}\``
              : `${snapshot.omitted} of its paths cannot be read, or were deleted`
          }),
        onFailure: ({ message: problem }) =>
          // A snapshot that fails for its buckets still saves the databases.
          Catalog.use(({ refresh }) => Effect.andThen(refresh, VolumePeers.find(name))).pipe(
            Effect.flatMap((latest) => VolumeCopies.newestAvailable(latest ?? record)),
            Effect.map((snapshot) => ({ snapshot, problem }))
          )
      })
    )
    if (snapshot === undefined || (problem !== null && !(yield* Effect.isSuccess(read(snapshot.index))))) {
      return { saved: { ...saved, snapshot: null, problem }, blobs: Stream.empty, lease: Effect.void }
    }
    const blobs = Stream.mapEffect(
      Stream.suspend(() => Snapshots.blobsOf(read, snapshot.index, new Set())),
      (digest) => Effect.map(read(digest), (bytes) => ({ digest, bytes })),
      { concurrency: 4 }
    )
    const position = record.snapshots.findIndex(({ at }) => at === snapshot.at)
    const isLatest = problem !== null && (position === 0 || (position === -1 && snapshot.hasStaleBuckets === true))
    return {
      saved: { ...saved, snapshot, problem, ...isLatest && { isLatest } },
      blobs: Stream.orDie(blobs),
      lease: lease(name, record, snapshot.index)
    }
  }
)

/** Lists each volume with the blobs of its snapshot. All volumes start together, so that they share one deadline. Each
 * snapshot is leased while the others are taken, and the caller must run `lease` for as long as it reads any of them. */
export const saveAll = Effect.fnUntraced(function*(withinMs: number) {
  const turns = yield* Semaphore.make(concurrency)
  const volumes = yield* VolumePeers.all
  const all = yield* Effect.forEach(
    volumes,
    ([name, record]) => Effect.tap(save({ turns, withinMs }, name, record), ({ lease }) => lease),
    { concurrency: "unbounded" }
  )
  return {
    volumes: all.map(({ blobs, saved }) => [saved, blobs] as const),
    lease: Effect.forEach(all, ({ lease }) => lease, { discard: true })
  }
}, Effect.scoped)

/** Whether a backup would no longer lack this volume. It takes a snapshot to find out. */
export const hasRecovered = Effect.fnUntraced(function*(name: Manifest.FunctionName) {
  const record = yield* VolumePeers.find(name)
  if (record === undefined) return true
  return yield* Effect.match(Effect.timeout(takeSnapshot(name, record), "10 minutes"), {
    onSuccess: ({ omitted }) => omitted === undefined,
    // The backup that lacks the volume has reported why.
    onFailure: () => false
  })
})
