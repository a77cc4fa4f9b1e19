/** Runs the volumes of one node: it serializes their operations, takes hourly snapshots, completes interrupted moves,
 * and reports the copies that the cluster no longer uses. Invariants: V1, V2. */
import * as Clock from "effect/Clock"
import type * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import * as Problems from "../../library/cluster/Problems.ts"
import type { Store } from "../../library/cluster/Store.ts"
import { Trust } from "../../library/cluster/Trust.ts"
import { monotonicTime } from "../../library/membership/Alarm.ts"
import { Catalog } from "../catalog/Catalog.ts"
import { CatalogNode } from "../catalog/CatalogNode.ts"
import * as Manifest from "../functions/Manifest.ts"
import * as Volume from "../functions/protocol/Volume.ts"
import { LocalGateway } from "../placement/LocalGateway.ts"
import * as Copies from "./Copies.ts"
import * as Operations from "./Operations.ts"
import * as SnapshotStore from "./SnapshotStore.ts"
import * as VolumePeers from "./VolumePeers.ts"
import { hourMs, kind, type VolumeRecord } from "./VolumeRecord.ts"
import { type Command, failed, VolumeError } from "./VolumeRpc.ts"
import type { Disk, Volumes } from "./Volumes.ts"

const checkMs = 30_000
const retryMs = 10 * 60_000

interface Parts extends Operations.Parts {
  readonly lock: (name: string) => <A, E, R>(effect: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R>
  /** When each volume's last hourly snapshot was attempted. */
  readonly attempts: Map<string, number>
}

const takeSnapshot = (parts: Parts, command: Parameters<typeof Operations.snapshot>[1]) =>
  Problems.track<VolumeError>(`snapshot ${command.name}`, ({ message, reason }) => ({
    check: "volumes",
    message: reason === "too-large" ? message : `cannot take a snapshot of the volume of ${command.name}: ${message}`,
    remedy: reason === "too-large"
      ? "Back it up with another tool, or move large files to object storage."
      : `Fix the cause, and run \`shoal volume snapshot ${command.name}\`.`,
    isWarning: reason === "too-large"
  }))(Operations.snapshot(parts, command))

/** Deletes a copy that the record does not name if that loses nothing, and otherwise reports it. */
const retire = Effect.fnUntraced(
  function*({ copies, disk }: Parts, copy: Copies.Copy, record: VolumeRecord | undefined) {
    const [key, { name }] = [`aside ${Copies.nameOf(copy)}`, copy]
    // The record that names this copy may still be on its way.
    if (copy.isUnused === true && (record?.generation ?? 0) < copy.generation) return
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
    else yield* Operations.settle(parts, copy)
  }
  const record = yield* VolumePeers.find(name)
  if (record === undefined || VolumePeers.ownerOf(yield* (yield* ClusterManager).view, record) !== parts.self) {
    parts.attempts.delete(name)
    return yield* Problems.resolve(`snapshot ${name}`)
  }
  yield* parts.copies.verify(name, record)
  const [ageMs, now] = [(yield* Clock.currentTimeMillis) - (record.snapshots[0]?.at ?? 0), yield* monotonicTime]
  if (Math.abs(ageMs) < hourMs || now - (parts.attempts.get(name) ?? -Infinity) < retryMs) return
  parts.attempts.set(name, now)
  yield* Effect.ignore(takeSnapshot(parts, { name, reason: "hourly" })) // It reports its own failure.
})

const tendAll = Effect.fnUntraced(function*(parts: Parts) {
  const records = yield* (yield* Catalog).values(kind)
  yield* parts.disk.markInUse(records.some(([, { isRemoved }]) => isRemoved !== true))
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

/** A node that has been away must learn first whether its volumes were restored elsewhere. */
const awaitTrust = Trust.use(({ changes }) =>
  Effect.map(
    Stream.runHead(Stream.filter(changes, (standing) => standing !== "starting")),
    Option.exists((standing) => standing === "current" || standing === "isolated")
  )
)

/** Runs `work` whenever a volume or the set of nodes changes, and otherwise after the delay that it returns. */
const watch = Effect.fnUntraced(function*<R>(work: Effect.Effect<number, never, R>) {
  const { recordStore: { feed, state } } = yield* CatalogNode
  const changed = yield* Latch.make()
  yield* Effect.acquireRelease(
    Effect.sync(() => feed.onChanged((name) => state.values.has(`${kind.name}/${name}`) && changed.openUnsafe())),
    (unsubscribe) => Effect.sync(unsubscribe)
  )
  const nodes = Stream.map(
    (yield* ClusterManager).views,
    (view) => VolumePeers.nodesOf(view).map((_) => _.bootId).join()
  )
  yield* Effect.forkScoped(Stream.runForEach(Stream.changes(nodes), () => changed.open))
  yield* Effect.forkScoped(Effect.forever(Effect.gen(function*() {
    yield* changed.close
    yield* Effect.timeoutOption(changed.await, (yield* awaitTrust) ? yield* work : checkMs)
  })))
})

const open = Effect.fnUntraced(function*({ copies, disk, lock, self }: Parts, name: string) {
  const record = yield* VolumePeers.find(name)
  if (record === undefined || !Schema.is(Manifest.FunctionName)(name)) return yield* failed(`${name} has no volume`)
  if (Volume.machineOf(record.node) !== Volume.machineOf(self)) {
    return yield* failed(`the volume of ${name} is on ${record.node}`)
  }
  if (!(yield* awaitTrust)) return yield* failed(`${self} must reach the cluster before it uses the volume of ${name}`)
  const latest = Effect.flatMap(VolumePeers.find(name), (current) => copies.verify(name, current ?? record))
  const copy = yield* latest
  if (copy.isUnused === true) yield* lock(name)(Effect.flatMap(latest, ({ isUnused: _, ...used }) => copies.save(used)))
  return disk.location(Copies.nameOf(copy))
})

type Services = Catalog | CatalogNode | ClusterManager | Digest.Digest

/** `store` holds the snapshots and the markers of the copies on `disk`. */
export const make = Effect.fnUntraced(function*(store: Store["Service"], disk: Disk) {
  const provide = Effect.provideContext(yield* Effect.context<Services>())
  const [{ self }, { tasks }] = [yield* (yield* ClusterManager).view, yield* LocalGateway]
  const peers = yield* VolumePeers.make
  const snapshots = yield* SnapshotStore.make(store, peers)
  const frozen = new Map<string, Latch.Latch>()
  const locks = new Map<string, Semaphore.Semaphore>()
  const lock: Parts["lock"] = (name) => {
    const semaphore = locks.get(name) ?? Semaphore.makeUnsafe(1)
    locks.set(name, semaphore)
    return semaphore.withPermits(1)
  }
  const freeze = Effect.fnUntraced(function*(name: string): Effect.fn.Return<void, VolumeError, Scope.Scope> {
    const thawed = Latch.makeUnsafe()
    yield* Effect.acquireRelease(
      Effect.sync(() => frozen.set(name, thawed)),
      () => Effect.andThen(Effect.sync(() => frozen.delete(name)), thawed.open)
    )
    const { code, message } = yield* tasks.run({ _tag: "Release", name }, () => Effect.void)
    if (code !== 0) return yield* new VolumeError({ reason: "unavailable", message: `stopping ${name} ${message}` })
  })
  const run = (command: Command): Effect.Effect<ReadonlyArray<string>, VolumeError, Services> => {
    switch (command._tag) {
      case "Prepare":
        return lock(command.manifest.name)(Operations.prepare(parts, command))
      case "Snapshot":
        return lock(command.name)(takeSnapshot(parts, command))
      case "Replace":
        return lock(command.name)(Operations.replace(parts, command))
      case "Install":
        return Operations.install(parts, command)
      case "Keep":
        return Effect.as(snapshots.keep(command.indexes, command.holder), [])
    }
  }
  const handle: Volumes["handle"] = (command) => provide(run(command))
  const send: Volumes["send"] = (node, command) => node === self ? handle(command) : peers.send(node, command)
  const copies = Copies.make(store, disk, self)
  const parts: Parts = { self, disk, copies, snapshots, send, freeze, lock, attempts: new Map() }
  const reportDisk = Problems.track<VolumeError>("volumes", ({ message }) => ({
    check: "volumes",
    message,
    remedy: "Check the permissions and the free space of the data directory."
  }))
  yield* watch(Effect.as(Effect.ignore(reportDisk(tendAll(parts))), checkMs))
  yield* watch(Effect.map(snapshots.maintain, (isDone) => isDone ? 2 * retryMs : checkMs))
  return {
    open: (name) =>
      provide(Effect.andThen(Effect.suspend(() => frozen.get(name)?.await ?? Effect.void), open(parts, name))),
    send,
    handle,
    blobs: snapshots.blobs,
    serve: snapshots.serve,
    handOver: provide(snapshots.handOver)
  } satisfies Volumes
})
