/** Creates, snapshots, moves and restores volumes. The caller must hold the volume's lock.
 *
 * A move stops the app, copies its files to the new node, seals the old copy on disk, and only then changes the record.
 * A failure before the seal leaves the volume where it was. After the seal, `settle` completes the move, even after a
 * crash. Invariants: V1, V2. */
import * as Clock from "effect/Clock"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as Option from "effect/Option"
import * as Random from "effect/Random"
import * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import { Catalog } from "../catalog/Catalog.ts"
import { CatalogNode } from "../catalog/CatalogNode.ts"
import type * as Manifest from "../functions/Manifest.ts"
import * as Volume from "../functions/protocol/Volume.ts"
import * as Copies from "./Copies.ts"
import * as Snapshots from "./Snapshots.ts"
import type { SnapshotStore } from "./SnapshotStore.ts"
import * as VolumePeers from "./VolumePeers.ts"
import { kind, type Reason, retain, type Snapshot, type VolumeRecord } from "./VolumeRecord.ts"
import { type Command, failed, VolumeError } from "./VolumeRpc.ts"
import type { Disk, Volumes } from "./Volumes.ts"

export interface Parts {
  readonly self: string
  readonly disk: Disk
  readonly copies: Copies.Copies
  readonly snapshots: SnapshotStore
  readonly send: Volumes["send"]
  /** Stops everything that uses the volume on this node, and keeps it from starting until the scope closes. */
  readonly freeze: (name: string) => Effect.Effect<void, VolumeError, Scope.Scope>
}

type Name = Manifest.FunctionName
type Input<Tag> = Extract<Command, { readonly _tag: Tag }>

const maxPaths = 32

export const lastSnapshot = Metric.gauge("shoal_volume_last_snapshot_timestamp_seconds", {
  description: "When this node last took a snapshot of a volume, by function"
})

export const size = Metric.gauge("shoal_volume_bytes", {
  description: "The size of a volume at its last snapshot on this node, by function"
})

const makeId = Effect.map(
  Effect.replicateEffect(Random.nextIntBetween(0, 0xffff), 4),
  (words) => words.map((word) => word.toString(16).padStart(4, "0")).join("")
)

const readLatest = (name: Name) =>
  Catalog.use(({ refresh, value }) => Effect.map(Effect.andThen(refresh, value(kind, name)), Option.getOrUndefined))

/** Writes `next` if the record still has the ID and generation of `before`, and waits for the gateways. */
const commit = Effect.fnUntraced(function*(
  name: Name,
  before: Pick<VolumeRecord, "generation" | "id"> | undefined,
  next: VolumeRecord
) {
  const catalog = yield* Catalog
  yield* catalog.update(
    kind,
    name,
    (current) =>
      (current?.id === before?.id && current?.generation === before?.generation)
        ? Result.succeed(next)
        : Result.fail(failed(`another operation changed the volume of ${name}; see \`shoal volume list ${name}\``))
  ).pipe(
    Effect.catchTag(["NoMaster", "NotDurable"], ({ _tag }) =>
      Effect.fail(
        new VolumeError({
          reason: "unavailable",
          message: `cannot record the change to the volume of ${name} (${_tag})`
        })
      ))
  )
  if (next.id !== before?.id) yield* catalog.follow(name)
})

/** Records a change by the owner. The marker comes first, so that it is never behind the record. */
const amend = Effect.fnUntraced(function*({ copies }: Parts, name: Name, record: VolumeRecord, next: VolumeRecord) {
  const copy = yield* copies.verify(name, record)
  const revision = copy.revision + 1
  yield* copies.save({ ...copy, revision })
  yield* commit(name, record, { ...next, revision })
})

export const prepare = Effect.fnUntraced(function*(parts: Parts, { holder, manifest }: Input<"Prepare">) {
  const { copies, disk, self } = parts
  const { bundle, name, options } = manifest
  const before = yield* readLatest(name)
  const existing = before?.isRemoved === true ? undefined : before
  const record: VolumeRecord = existing ?? {
    node: self,
    id: yield* makeId,
    generation: (before?.generation ?? 0) + 1,
    revision: 0,
    createdAt: yield* Clock.currentTimeMillis,
    paths: [],
    snapshots: []
  }
  const copy: Copies.Copy = existing === undefined
    ? { name, id: record.id, generation: record.generation, revision: 0, isUnused: true }
    : yield* copies.verify(name, existing)
  const added = options?.volumes?.filter((path) => !record.paths.includes(path)) ?? []
  if (record.paths.length + added.length > maxPaths) return yield* failed(`a volume has at most ${maxPaths} paths`)
  const entry = yield* Effect.mapError(
    Effect.andThen((yield* CatalogNode).bundles.ensure(bundle, holder), (yield* Catalog).bundlePath(bundle)),
    ({ detail }) => failed(`${self} cannot fetch the files of ${name}: ${detail}`)
  )
  const seed = Stream.map(
    yield* disk.readProject(entry, added),
    (item) => item instanceof Uint8Array ? item : { ...item, path: Volume.toStored(added, item.path) ?? item.path }
  )
  if (added.length === 0) return []
  yield* copies.save(copy)
  yield* disk.write(Copies.nameOf(copy), added.map(Volume.directoryOf), seed)
  const next = { ...record, paths: [...record.paths, ...added].sort() }
  yield* existing === undefined ? commit(name, before, next) : amend(parts, name, existing, next)
  yield* Effect.annotateLogs(Effect.logInfo("created a volume"), { function: name, paths: added.join(", ") })
  return []
})

interface Capture {
  readonly base: Snapshot | undefined
  /** Whether this operation has already verified the blobs of `base`. */
  readonly isVerified?: boolean
  readonly isInUse: boolean
  readonly reason: Reason
}

/** Stores a copy's content on this node. */
const capture = Effect.fnUntraced(function*(
  { disk, snapshots: { blobs } }: Parts,
  copy: Copies.Copy,
  { base, isInUse, isVerified = false, reason }: Capture
): Effect.fn.Return<Snapshot, VolumeError, Digest.Digest> {
  const [at, previous] = [yield* Clock.currentTimeMillis, new Map<string, Snapshots.Entry["chunks"]>()]
  // Without its base, a snapshot is only larger.
  yield* Snapshots.entries(blobs.read, base?.index ?? "").pipe(
    Stream.runForEach(({ chunks, path }) => Effect.sync(() => previous.set(path, chunks))),
    Effect.when(Effect.succeed(base !== undefined)),
    Effect.ignore
  )
  const tree = disk.read(Copies.nameOf(copy), { isInUse })
  const has = isVerified ? () => Effect.succeed(true) : blobs.has
  return { ...yield* Snapshots.write(blobs, tree, { ...blobs, has, chunks: previous }), at, reason }
})

const noVolume = (name: string) => new VolumeError({ reason: "no-volume", message: `${name} has no volume` })

export const snapshot = Effect.fnUntraced(function*(parts: Parts, { name, reason }: Omit<Input<"Snapshot">, "_tag">) {
  const record = yield* readLatest(name)
  if (record === undefined || record.isRemoved === true) return yield* noVolume(name)
  const copy = yield* parts.copies.verify(name, record)
  if (!(yield* parts.disk.fits(Copies.nameOf(copy)))) {
    const message = `the volume of ${name} exceeds the snapshot limit of ${Volume.maxBytes / 2 ** 30} GiB or ` +
      `${Volume.maxFiles} files, so it is unprotected`
    return yield* new VolumeError({ reason: "too-large", message })
  }
  const taken = yield* capture(parts, copy, { base: record.snapshots[0], isInUse: true, reason })
  const keepers = VolumePeers.keepersOf(VolumePeers.nodesOf(yield* (yield* ClusterManager).view), name, record)
  const failures = yield* parts.snapshots.copyTo(keepers, [taken.index])
  yield* amend(parts, name, record, { ...record, snapshots: retain(record.snapshots, taken) })
  yield* Metric.update(Metric.withAttributes(lastSnapshot, { function: name }), taken.at / 1000)
  yield* Metric.update(Metric.withAttributes(size, { function: name }), taken.bytes)
  return keepers.length === 1
    ? [`the snapshot is stored only on ${parts.self}, because no other machine is running`]
    : failures.map((cause) => `a copy of the snapshot is missing: ${cause}`)
})

export const install = Effect.fnUntraced(function*({ copies, disk, snapshots }: Parts, command: Input<"Install">) {
  const { generation, holder, id, index, name, paths } = command
  const copy: Copies.Copy = { name, id, generation, revision: 0, isUnused: true }
  const items = Stream.provideService(Snapshots.items(snapshots.blobs.read, index), Digest.Digest, yield* Digest.Digest)
  yield* snapshots.keep([index], holder)
  yield* copies.save(copy)
  yield* Effect.onError(
    disk.write(Copies.nameOf(copy), paths.map(Volume.directoryOf), items),
    () => Effect.ignore(copies.remove(copy), { log: "Warn" })
  )
  return []
})

/** Completes the replacement of a sealed copy. The copy is deleted only if its data is known to be elsewhere. */
export const settle = Effect.fnUntraced(function*({ copies }: Parts, copy: Copies.Copy) {
  const { name, successor } = copy
  if (successor === undefined) return
  if ((yield* readLatest(name))?.id !== successor.id) yield* commit(name, copy, successor)
  if (copy.isSaved === true) yield* copies.remove(copy)
})

/** Stops the app, and stores its final state. */
const quiesce = Effect.fnUntraced(
  function*(parts: Parts, copy: Copies.Copy, record: VolumeRecord, to: string | undefined) {
    const fits = yield* parts.disk.fits(Copies.nameOf(copy))
    let [base] = record.snapshots
    if (to === undefined) {
      // A restore must also work on a volume that cannot be saved, which is then set aside.
      yield* parts.freeze(copy.name)
      const saving = capture(parts, copy, { base, isInUse: false, reason: "replaced" })
      return { fits, last: fits ? Option.getOrUndefined(yield* Effect.option(saving)) : undefined }
    }
    // Most of the data is sent while the app is still running.
    const early = yield* Effect.option(capture(parts, copy, { base, isInUse: true, reason: "move" }))
    const isVerified = Option.isSome(early)
    if (isVerified) {
      base = early.value
      yield* parts.send(to, { _tag: "Keep", indexes: [base.index], holder: parts.self })
    }
    yield* parts.freeze(copy.name)
    return { fits, last: yield* capture(parts, copy, { base, isVerified, isInUse: false, reason: "move" }) }
  }
)

export const replace = Effect.fnUntraced(function*(parts: Parts, { from, name, to }: Input<"Replace">) {
  const { copies, disk, self, send } = parts
  const before = yield* readLatest(name)
  const record = before?.isRemoved === true ? undefined : before
  const nodes = VolumePeers.nodesOf(yield* (yield* ClusterManager).view)
  if (nodes.some(({ id }) => id !== self && Volume.machineOf(id) === Volume.machineOf(self))) {
    return yield* new VolumeError({ reason: "unavailable", message: `${self} is being upgraded; try again afterward` })
  }
  const own = record === undefined ? Result.fail(noVolume(name)) : yield* Effect.result(copies.verify(name, record))
  if (from !== undefined) yield* send(to, { _tag: "Keep", indexes: [from.snapshot.index], holder: from.holder })
  else if (Result.isFailure(own)) return yield* own.failure
  const { fits = false, last } = record === undefined || Result.isFailure(own)
    ? {}
    : yield* quiesce(parts, own.success, record, from === undefined ? to : undefined)
  const content = from?.snapshot ?? last
  if (content === undefined) return yield* noVolume(name)
  const kept = retain(record?.snapshots ?? [], fits ? last : undefined)
  const next: VolumeRecord = {
    node: to,
    id: yield* makeId,
    generation: (before?.generation ?? 0) + 1,
    revision: 0,
    createdAt: record?.createdAt ?? (yield* Clock.currentTimeMillis),
    paths: [...new Set([...record?.paths ?? [], ...from?.paths ?? []])].sort(),
    // The restored snapshot comes first, because the newest snapshot is what a later restore falls back to.
    snapshots: from === undefined ? kept : retain(kept.filter(({ at }) => at !== content.at), content)
  }
  const { generation, id, paths } = next
  yield* send(to, { _tag: "Install", name, id, generation, paths, index: content.index, holder: from?.holder ?? self })
  const sealed = Result.map(own, (copy) => ({ ...copy, successor: next, isSaved: last !== undefined }))
  yield* Effect.uninterruptible(
    Result.isFailure(sealed)
      ? commit(name, before, next)
      : Effect.andThen(copies.save(sealed.success), settle(parts, sealed.success))
  )
  yield* Effect.annotateLogs(Effect.logInfo(from ? "restored a volume" : "moved a volume"), {
    function: name,
    node: to
  })
  return Result.isSuccess(own) && last === undefined
    ? [
      `the replaced data could not be saved in a snapshot, and is in ${
        disk.location(Copies.nameOf(own.success))
      } on ${self}`
    ]
    : []
}, Effect.scoped)
