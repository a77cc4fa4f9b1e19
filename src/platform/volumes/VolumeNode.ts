/** Runs the volumes of one node: it serializes their operations, takes scheduled snapshots, completes interrupted
 * moves, and reports the copies that the cluster no longer uses. Invariants: V1 (an app uses only the current copy),
 * V2 (the only copy of a write is never deleted). */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import type * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import * as Manifest from "../../contract/Manifest.ts"
import * as Twins from "../../contract/protocol/Twins.ts"
import * as Background from "../../library/actor/Background.ts"
import { monotonicTime } from "../../library/actor/MonotonicClock.ts"
import * as Problems from "../../library/actor/Problems.ts"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import type { Store } from "../../library/cluster/Store.ts"
import { Trust } from "../../library/cluster/Trust.ts"
import { Catalog } from "../catalog/Catalog.ts"
import { CatalogNode } from "../catalog/CatalogNode.ts"
import { LocalGateway } from "../placement/LocalGateway.ts"
import * as Copies from "./Copies.ts"
import * as Operations from "./Operations.ts"
import * as Replacement from "./Replacement.ts"
import * as Snapshots from "./Snapshots.ts"
import * as SnapshotStore from "./SnapshotStore.ts"
import * as VolumeArchive from "./VolumeArchive.ts"
import * as VolumePeers from "./VolumePeers.ts"
import { hourMs, isDamaged, kind, type VolumeRecord } from "./VolumeRecord.ts"
import { type Command, failed, VolumeError } from "./VolumeRpc.ts"
import type { Disk, Volumes } from "./Volumes.ts"
import * as VolumeSettings from "./VolumeSettings.ts"

const checkMs = 30_000
const retryMs = 10 * 60_000
/** A draft that is this old belongs to a move that has failed. */
const abandonedMs = 24 * hourMs
const afterLeavingMs = 3000

interface Parts extends Operations.Parts {
  readonly lock: (name: string) => <A, E, R>(effect: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R>
  /** When each volume's last scheduled snapshot was attempted. */
  readonly attempts: Map<string, number>
}

const takeSnapshot = (parts: Parts, command: Operations.SnapshotRequest) =>
  Problems.track<VolumeError>(`snapshot ${command.name}`, ({ message, reason }) => ({
    check: "volumes",
    message: reason === "too-large" ? message : `cannot take a snapshot of the volume of ${command.name}: ${message}`,
    remedy: reason === "too-large"
      ? "Raise the limit, or move large files to object storage."
      : `Fix the cause, and run \`shoal volume snapshot ${command.name}\`.`,
    isWarning: reason === "too-large"
  }))(Operations.snapshot(parts, command))

/** Deletes a copy that the record does not name if that loses nothing, and otherwise reports it. */
const retire = Effect.fnUntraced(
  function*({ copies, disk }: Parts, copy: Copies.Copy, record: VolumeRecord | undefined) {
    const key = `aside ${Copies.nameOf(copy)}`
    const { name } = copy
    const isAbandoned = (yield* Clock.currentTimeMillis) - (copy.draftAt ?? Infinity) > abandonedMs
    // The record that names this copy may still be on its way.
    if (copy.isUnused === true && !isAbandoned && (record?.generation ?? 0) < copy.generation) return
    const isSpent = record?.id === copy.id || copy.isUnused === true ||
      (copy.isSaved === true && record?.id === copy.successor?.id)
    if (isSpent || (yield* disk.list(Copies.nameOf(copy))).length === 0) {
      return yield* Effect.andThen(copies.remove(copy), Problems.resolve(key))
    }
    yield* Problems.report(key, {
      check: "volumes",
      message: `a copy of the volume of ${name} was set aside, because the cluster uses another one`,
      remedy: `It may have data that the other lacks. Recover that from ${disk.location(Copies.nameOf(copy))}, ` +
        "and then delete the directory.",
      isWarning: true
    })
  }
)

const tend = Effect.fnUntraced(function*(parts: Parts, name: Manifest.FunctionName) {
  const read = Effect.map((yield* Catalog).value(kind, name), Option.getOrUndefined)
  for (const copy of (yield* parts.copies.list).filter((each) => each.name === name)) {
    const record = yield* read
    if (record?.id !== copy.id || record.isRemoved === true) yield* retire(parts, copy, record)
    else yield* Replacement.settle(parts, copy)
  }
  const record = yield* VolumePeers.find(name)
  if (record === undefined || VolumePeers.ownerOf(yield* (yield* ClusterManager).view, record) !== parts.self) {
    parts.attempts.delete(name)
    return yield* Operations.forget(name)
  }
  yield* parts.copies.verify(name, record)
  const ageMs = (yield* Clock.currentTimeMillis) - (record.snapshots[0]?.at ?? 0)
  const now = yield* monotonicTime
  const { intervalMs } = VolumeSettings.of(record)
  const sinceAttemptMs = now - (parts.attempts.get(name) ?? -Infinity)
  // A move or a restart drops the report of a damaged database, which only a snapshot can renew.
  const isDue = Math.abs(ageMs) >= intervalMs || (isDamaged(record.snapshots) && !parts.attempts.has(name))
  if (!isDue || sinceAttemptMs < Math.min(intervalMs, retryMs)) return
  parts.attempts.set(name, now)
  yield* Effect.ignore(takeSnapshot(parts, { name, reason: "hourly" })) // It reports its own failure.
})

const tendAll = Effect.fnUntraced(function*(parts: Parts) {
  const records = yield* (yield* Catalog).values(kind)
  if (records.some(([, { isRemoved }]) => isRemoved !== true)) yield* parts.disk.reserve
  for (
    const name of new Set([
      ...records.map(([name]) => name),
      ...(yield* parts.copies.list).map(({ name }) => name)
    ])
  ) {
    yield* Effect.ignore(
      Problems.track<VolumeError>(`volume ${name}`, ({ message }) => ({
        check: "volumes",
        message,
        remedy: `Repair the disk or the network. If the data is gone, run \`shoal volume restore ${name}\`.`
      }))(parts.lock(name)(tend(parts, name)))
    )
  }
})

/** Returns the time until the next check, which is sooner if a snapshot is due. */
const untilNextCheck = Effect.gen(function*() {
  const now = yield* Clock.currentTimeMillis
  const dueInMs = (yield* VolumePeers.all)
    .map(([, record]) => (record.snapshots[0]?.at ?? 0) + VolumeSettings.of(record).intervalMs - now)
  return Math.min(checkMs, ...dueInMs.filter((ms) => ms > 0))
})

/** Saves the volumes of a node that is stopping, unless its replacement shares the disk. This runs while the node still
 * serves calls, and briefly again once it has left, when every moment adds to the downtime of a restart. */
const saveAll = Effect.fnUntraced(function*(parts: Parts) {
  const isHere = (node: string): boolean => Twins.machineOf(node) === Twins.machineOf(parts.self)
  const nodes = VolumePeers.nodesOf(yield* (yield* ClusterManager).view)
  if (nodes.length === 0 || nodes.some(({ id }) => id !== parts.self && isHere(id))) return
  const warn = (cause: string, name?: string) =>
    Effect.annotateLogs(Effect.logWarning("could not take a snapshot before stopping"), {
      ...name && { function: name },
      cause
    })
  yield* Effect.forEach(
    (yield* VolumePeers.all).filter(([, { node }]) => isHere(node)),
    ([name]) =>
      Effect.catchIf(
        parts.lock(name)(Operations.snapshot(parts, { name, reason: "hourly", isLast: true })),
        // Without a master, the other snapshots could not be recorded either.
        ({ reason }) => reason !== "unavailable",
        ({ message }) => warn(message, name)
      ),
    { concurrency: 2, discard: true }
  ).pipe(
    Effect.timeoutOrElse({
      duration: nodes.some(({ id }) => id === parts.self) ? Infinity : afterLeavingMs,
      orElse: () => Effect.fail(failed("there was no time to save the writes of the last calls"))
    }),
    Effect.catch(({ message }) => warn(message))
  )
})

/** A node that has been away must learn first whether its volumes were restored elsewhere. */
const awaitTrust = Trust.use(({ changes }) =>
  Effect.map(
    Stream.runHead(Stream.filter(changes, (standing) => standing !== "starting")),
    Option.exists((standing) => standing === "current" || standing === "isolated")
  )
)

/** Runs `work` whenever a volume or the set of nodes changes, and otherwise after the delay that it returns. */
const watch = Effect.fnUntraced(function*<R>(work: Effect.Effect<number, never, R>) {
  const { recordStore: { feed } } = yield* CatalogNode
  const changed = yield* feed.watch(kind.name)
  const nodes = Stream.map(
    (yield* ClusterManager).views,
    (view) => VolumePeers.nodesOf(view).map((_) => _.bootId).join()
  )
  yield* Background.fork("volume triggers", Stream.runForEach(Stream.changes(nodes), () => changed.open))
  yield* Background.fork(
    "volume upkeep",
    Effect.forever(Effect.gen(function*() {
      yield* changed.close
      yield* Effect.timeoutOption(changed.await, (yield* awaitTrust) ? yield* work : checkMs)
    }))
  )
})

const open = Effect.fnUntraced(function*({ copies, disk, lock, self }: Parts, name: string) {
  const record = yield* VolumePeers.find(name)
  if (record === undefined || !Schema.is(Manifest.FunctionName)(name)) return yield* failed(`${name} has no volume`)
  if (Twins.machineOf(record.node) !== Twins.machineOf(self)) {
    return yield* failed(`the volume of ${name} is on ${record.node}`)
  }
  if (!(yield* awaitTrust)) return yield* failed(`${self} must reach the cluster before it uses the volume of ${name}`)
  const latest = Effect.flatMap(VolumePeers.find(name), (current) => copies.verify(name, current ?? record))
  const copy = yield* latest
  if (copy.isUnused === true) yield* lock(name)(Effect.flatMap(latest, ({ isUnused: _, ...used }) => copies.save(used)))
  return disk.location(Copies.nameOf(copy))
})

type Services = Catalog | CatalogNode | ClusterManager | Digest.Digest | Trust

type Warnings = Effect.Effect<ReadonlyArray<string>, VolumeError, Services>

/** Runs `work` with the volume's lock. If the volume has moved away meanwhile, the command follows it instead. Each hop
 * needs another move, so nodes with stale records cannot pass a command back and forth. */
const asOwner = Effect.fnUntraced(
  function*(parts: Parts, name: Manifest.FunctionName, command: Command, work: Warnings) {
    const { view } = yield* ClusterManager
    const findOwner = Effect.zipWith(
      view,
      VolumePeers.find(name),
      (current, record) => record && VolumePeers.ownerOf(current, record)
    )
    const before = yield* findOwner
    const outcome = yield* parts.lock(name)(Effect.gen(function*() {
      const owner = yield* findOwner
      const hasMoved = owner !== undefined && owner !== before && owner !== parts.self
      return hasMoved ? { _tag: "Moved" as const, owner } : { _tag: "Done" as const, warnings: yield* work }
    }))
    if (outcome._tag === "Done") return outcome.warnings
    const isThere = command._tag === "Replace" && command.from === undefined && command.to === outcome.owner
    return isThere ? [] : yield* parts.send(outcome.owner, command)
  }
)

const prepare = Effect.fnUntraced(function*(parts: Parts, command: Operations.Input<"Prepare">) {
  const { name, options } = command.manifest
  const paths: Array<string> = []
  const create = Effect.map(Operations.prepare(parts, command), ({ added, warnings }) => {
    paths.push(...added)
    return warnings
  })
  const warnings = yield* asOwner(parts, name, command, create)
  if (paths.length > 0 && options?.workerd === undefined) yield* parts.inherit(name, paths)
  return warnings
})

const run = (parts: Parts, command: Command): Warnings => {
  const { snapshots } = parts
  switch (command._tag) {
    case "Prepare":
      return prepare(parts, command)
    case "Snapshot":
      return asOwner(parts, command.name, command, takeSnapshot(parts, command))
    case "Configure":
      return asOwner(parts, command.name, command, Operations.configure(parts, command))
    case "Replace":
      return asOwner(
        parts,
        command.name,
        command,
        command.from === undefined
          ? Replacement.move(parts, command)
          : Replacement.restore(parts, command, command.from)
      )
    case "Install":
      return Replacement.install(parts, command)
    case "Discard":
      return Replacement.discard(parts, command)
    case "Keep":
      return Effect.as(snapshots.keep(command.indexes, command.holder), [])
    case "Put":
      return Effect.as(
        Effect.flatMap(Snapshots.digestOf(command.bytes), (_) => snapshots.blobs.put(_, command.bytes)),
        []
      )
    case "Holds":
      return Effect.andThen(snapshots.audit, Effect.filter(command.indexes, snapshots.holds))
  }
}

/** `store` holds the snapshots and the markers of the copies on `disk`. */
export const make = Effect.fnUntraced(function*(store: Store["Service"], disk: Disk) {
  const provide = Effect.provideContext(Context.omit(Scope.Scope)(yield* Effect.context<Services>()))
  const { self } = yield* (yield* ClusterManager).view
  const { tasks } = yield* LocalGateway
  const peers = yield* VolumePeers.make
  const snapshots = yield* SnapshotStore.make(store, disk, peers)
  const frozen = new Map<string, Latch.Latch>()
  const locks = new Map<string, Semaphore.Semaphore>()
  const lockOf = (name: string): Semaphore.Semaphore => {
    const semaphore = locks.get(name) ?? Semaphore.makeUnsafe(1)
    locks.set(name, semaphore)
    return semaphore
  }
  const lock: Parts["lock"] = (name) => lockOf(name).withPermits(1)
  const freeze = Effect.fnUntraced(function*(name: string): Effect.fn.Return<void, VolumeError, Scope.Scope> {
    const thawed = Latch.makeUnsafe()
    yield* Effect.acquireRelease(
      Effect.sync(() => frozen.set(name, thawed)),
      () => Effect.andThen(Effect.sync(() => frozen.delete(name)), thawed.open)
    )
    const { code, message } = yield* tasks.run({ _tag: "Release", name }, () => Effect.void)
    if (code !== 0) return yield* new VolumeError({ reason: "unavailable", message: `stopping ${name} ${message}` })
  })
  const inherit: Parts["inherit"] = Effect.fnUntraced(function*(name, paths) {
    const { code, message } = yield* tasks.run({ _tag: "Inherit", name, paths }, () => Effect.void)
    if (code !== 0) {
      return yield* failed(`cannot copy the running instance's files to the volume of ${name}: ${message}`)
    }
  })
  const handle: Volumes["handle"] = (command) => provide(run(parts, command))
  const send: Volumes["send"] = (node, command) => node === self ? handle(command) : peers.send(node, command)
  const copies = Copies.make(store, disk, self)
  const parts: Parts = { self, disk, copies, snapshots, send, freeze, inherit, lock, attempts: new Map() }
  const reportDisk = Problems.track<VolumeError>("volumes", ({ message }) => ({
    check: "volumes",
    message,
    remedy: "Check the permissions and the free space of the data directory."
  }))
  yield* watch(Effect.andThen(Effect.ignore(reportDisk(tendAll(parts))), untilNextCheck))
  yield* watch(Effect.map(snapshots.maintain, (isDone) => isDone ? 2 * retryMs : checkMs))
  const exportOwn = (name: Manifest.FunctionName) =>
    Effect.acquireRelease(lockOf(name).take(1), () => lockOf(name).release(1), { interruptible: true }).pipe(
      Effect.andThen(VolumeArchive.ofCurrent(parts, name)),
      provide,
      VolumeArchive.whileRead
    )
  return {
    open: (name) =>
      provide(Effect.andThen(Effect.suspend(() => frozen.get(name)?.await ?? Effect.void), open(parts, name))),
    send,
    handle,
    blobs: snapshots.blobs,
    lease: snapshots.lease,
    serve: snapshots.serve,
    serveBatch: snapshots.serveBatch,
    export: (node, name) => node === undefined || node === self ? exportOwn(name) : peers.exportFrom(node, name),
    handOver: provide(Effect.andThen(saveAll(parts), snapshots.handOver))
  } satisfies Volumes
})
