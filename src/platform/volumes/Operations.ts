/** Creates volumes, takes their snapshots and changes their records. The caller must hold the volume's lock.
 * Invariants: V1 (an app uses only the current copy), V2 (the only copy of a write is never deleted). */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as Option from "effect/Option"
import * as Random from "effect/Random"
import * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Struct from "effect/Struct"
import type * as Manifest from "../../contract/Manifest.ts"
import * as Twins from "../../contract/protocol/Twins.ts"
import * as Volume from "../../contract/protocol/Volume.ts"
import * as Problems from "../../library/actor/Problems.ts"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import { Catalog } from "../catalog/Catalog.ts"
import { CatalogNode } from "../catalog/CatalogNode.ts"
import * as Unconfirmed from "../catalog/Unconfirmed.ts"
import * as Buckets from "./Buckets.ts"
import * as Capture from "./Capture.ts"
import * as Copies from "./Copies.ts"
import * as HiddenFiles from "./HiddenFiles.ts"
import type { SnapshotStore } from "./SnapshotStore.ts"
import * as VolumePeers from "./VolumePeers.ts"
import { kind, type Reason, retain, type VolumeRecord } from "./VolumeRecord.ts"
import { type Command, failed, VolumeError } from "./VolumeRpc.ts"
import type { Disk, Volumes } from "./Volumes.ts"

export interface Parts {
  readonly self: string
  readonly disk: Disk
  readonly copies: Copies.Copies
  readonly snapshots: SnapshotStore
  readonly send: Volumes["send"]
  /** Fills new paths with the files of the function's running instance. The caller must not hold the lock. */
  readonly inherit: (name: string, paths: ReadonlyArray<string>) => Effect.Effect<void, VolumeError>
  /** Stops everything that uses the volume on this node, and keeps it from starting until the scope closes. */
  readonly freeze: (name: string) => Effect.Effect<void, VolumeError, Scope.Scope>
}

type Name = Manifest.FunctionName
export type Input<Tag> = Extract<Command, { readonly _tag: Tag }>

const maxPaths = 32
/** A node that is stopping does not wait long for a master, because the whole cluster may be stopping. */
const lastCommitMs = 3000

export const lastSnapshot = Metric.gauge("shoal_volume_last_snapshot_timestamp_seconds", {
  description: "When this node last took a snapshot of a volume, by function"
})

export const size = Metric.gauge("shoal_volume_bytes", {
  description: "The size of a volume at its last snapshot on this node, by function"
})

export const makeId = Effect.map(
  Effect.replicateEffect(Random.nextIntBetween(0, 0xffff), 4),
  (words) => words.map((word) => word.toString(16).padStart(4, "0")).join("")
)

export const readLatest = (name: Name) =>
  Catalog.use(({ refresh, value }) => Effect.map(Effect.andThen(refresh, value(kind, name)), Option.getOrUndefined))

/** Writes `next` if the record still has the ID and generation of `before`, and waits for the gateways. */
export const commit = Effect.fnUntraced(function*(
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
  if (next.id !== before?.id) yield* Unconfirmed.report(catalog.follow(name))
})

/** Records a change by the owner. The marker comes first, so that it is never behind the record. */
const amend = Effect.fnUntraced(function*({ copies }: Parts, name: Name, record: VolumeRecord, next: VolumeRecord) {
  const copy = yield* copies.verify(name, record)
  const revision = copy.revision + 1
  yield* copies.save({ ...copy, revision })
  yield* commit(name, record, { ...next, revision })
})

/** Returns the paths that it has added, and warnings. */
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
  const warnings = yield* HiddenFiles.find(disk, manifest, { entry, kept: record.paths })
  if (added.length === 0) return { added, warnings }
  yield* copies.save(copy)
  yield* disk.write(Copies.nameOf(copy), added.map(Volume.directoryOf), seed)
  const next = { ...record, paths: [...record.paths, ...added].sort() }
  yield* existing === undefined ? commit(name, before, next) : amend(parts, name, existing, next)
  yield* Effect.annotateLogs(Effect.logInfo("created a volume"), { function: name, paths: added.join(", ") })
  return { added, warnings }
})

export const noVolume = (name: string): VolumeError =>
  new VolumeError({ reason: "no-volume", message: `${name} has no volume` })

/** Returns the volume's record, and its copy on this node. */
export const locate = Effect.fnUntraced(function*({ copies, self }: Parts, name: Name) {
  const record = yield* readLatest(name)
  if (record === undefined || record.isRemoved === true) return yield* noVolume(name)
  if (Twins.machineOf(record.node) !== Twins.machineOf(self)) {
    const message = `the volume of ${name} has moved to ${record.node}; try again`
    return yield* new VolumeError({ reason: "unavailable", message })
  }
  return { record, copy: yield* copies.verify(name, record) }
})

export const configure = Effect.fnUntraced(function*(parts: Parts, { name, settings }: Input<"Configure">) {
  const { record } = yield* locate(parts, name)
  yield* amend(parts, name, record, { ...record, settings: { ...record.settings, ...settings } })
  const silent = yield* (yield* Catalog).follow(name)
  return silent.length === 0
    ? []
    : [`${silent.join(", ")} did not confirm the change, and will apply it once reachable`]
})

export const damagedKey = (name: string): string => `damaged ${name}`

/** Reports the ways in which a snapshot falls short, and returns them as warnings. */
const reportFlaws = Effect.fnUntraced(function*(name: Name, { damaged, isAtomic, omitted, strays }: Capture.Outcome) {
  const flaws = [{
    key: `torn ${name}`,
    isPresent: !isAtomic,
    message: `the snapshot of ${name} is not atomic: the app changed more than could be copied in one pause, so ` +
      "files other than SQLite databases may be inconsistent",
    remedy: `Allow a longer pause with \`shoal volume set ${name} --max-pause 5s\`. ` +
      "For a large SQLite database, enable write-ahead logging, without which the copy also blocks writes."
  }, {
    key: `omitted ${name}`,
    isPresent: omitted.count > 0,
    message: `the snapshot of ${name} lacks ${Capture.describeOmitted(omitted)}`,
    remedy: "Make those files readable by their owner, or delete them."
  }, {
    key: damagedKey(name),
    isPresent: damaged.count > 0,
    // Like a failed snapshot, this leaves the data without a usable copy.
    isWarning: false,
    message: `the volume of ${name} has a damaged SQLite database: ${Capture.describeOmitted(damaged)}`,
    remedy: "The snapshot has it as it is, and all other files. Repair or delete it, or run " +
      `\`shoal volume restore ${name}\` to return the whole volume to its newest intact snapshot.`
  }, {
    key: `stray ${name}`,
    isPresent: strays.count > 0,
    message: `${name} wrote ${Capture.describeOmitted(strays)} outside its volume's paths, which no snapshot includes`,
    remedy: "Each path is a symbolic link, so `..` leads out of it. Move those files into a path, or delete them."
  }]
  for (const { isPresent, isWarning = true, key, ...problem } of flaws) {
    yield* isPresent ? Problems.report(key, { check: "volumes", ...problem, isWarning }) : Problems.resolve(key)
  }
  return flaws.filter(({ isPresent }) => isPresent).map(({ message, remedy }) => `${message}. ${remedy}`)
})

/** Withdraws what this node has reported about a volume that it no longer has. */
export const forget = Effect.fnUntraced(function*(name: Name) {
  for (const key of ["snapshot", "torn", "omitted", "damaged", "stray"]) yield* Problems.resolve(`${key} ${name}`)
  yield* Problems.resolve(Copies.emptiedKey(name))
  const registry = yield* Metric.MetricRegistry
  for (const [key, { attributes, id }] of registry) {
    if ((id === lastSnapshot.id || id === size.id) && attributes?.["function"] === name) registry.delete(key)
  }
})

export interface SnapshotRequest {
  readonly name: Name
  readonly reason: Reason
  /** Set if the node is stopping. It then takes a snapshot only if the volume has changed. */
  readonly isLast?: boolean
}

export const snapshot = Effect.fnUntraced(function*(parts: Parts, { isLast = false, name, reason }: SnapshotRequest) {
  const record = isLast ? yield* VolumePeers.find(name) : (yield* locate(parts, name)).record
  if (record === undefined) return yield* noVolume(name)

  const source = { record, copy: yield* parts.copies.verify(name, record) }
  const whole = yield* Capture.open(parts, source)
  const { bytes } = yield* whole.measure
  const partial = (yield* Effect.isSuccess(whole.checkSize)) ? undefined : yield* Buckets.openWithout(parts, source)
  const capture = partial ?? whole
  const recordSize = isLast || bytes === record.oversize
    ? Effect.void
    : amend(parts, name, record, { ...record, oversize: bytes })
  // The size is only for display, so the error to report is that there is no snapshot.
  yield* Effect.tapError(capture.checkSize, () => Effect.ignore(recordSize))

  const captured = yield* capture.inUse
  if (isLast && captured.index === record.snapshots[0]?.index) return []
  const nodes = VolumePeers.nodesOf(yield* (yield* ClusterManager).view)
  const peers = VolumePeers.keepersOf(nodes, name, record).filter((id) => id !== parts.self)
  const failures = yield* parts.snapshots.copyTo(peers, [captured.index])
  const taken = {
    ...Capture.toSnapshot(captured, reason),
    ...partial && { hasStaleBuckets: true as const },
    ...failures.length === peers.length && { isUncopied: true as const }
  }
  yield* capture.session.record(
    Effect.timeoutOrElse(
      amend(parts, name, record, {
        ...Struct.omit(record, ["oversize"]),
        ...partial && { oversize: bytes },
        snapshots: retain(record.snapshots, taken)
      }),
      {
        duration: isLast ? lastCommitMs : Infinity,
        orElse: () => new VolumeError({ reason: "unavailable", message: "no master recorded it in time" })
      }
    )
  )
  const flaws = yield* reportFlaws(name, captured)
  if (partial !== undefined) return yield* Buckets.unprotected(name, taken, bytes)

  yield* Metric.update(Metric.withAttributes(lastSnapshot, { function: name }), taken.at / 1000)
  yield* Metric.update(Metric.withAttributes(size, { function: name }), taken.bytes)
  return [
    ...flaws,
    ...captured.emptied.length === 0 ? [] : [Copies.describeEmptied(name, captured.emptied)],
    ...peers.length === 0 ? [`the snapshot is stored only on ${parts.self}, because no other machine is running`] : [],
    ...failures.map((cause) => `a copy of the snapshot is missing: ${cause}`)
  ]
}, Effect.scoped)
