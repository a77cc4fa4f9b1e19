/** The records of this node: in memory, on its disk, and the stream of what they mean.
 *
 * Job: loads the records at the start; merges what arrives: own writes are on the disk before they are seen, what others
 * have is seen at once and on the disk a moment later (`flushing`); keeps prepared changes, which are on disk and not seen
 * until they are merged or known to have failed. A file that does not open is set aside under `aside/` and named in the
 * log; its record comes back from another node.
 * Boundary: whose writes to merge is decided above. When the disk refuses a record that other nodes have, the node
 * serves it from memory and tries to write it again. Files: `records/NAME` and `prepared/KEY` of functions, which every release
 * reads, and `values/KIND/NAME` and `values-prepared/KEY` of other kinds, which release 0.1.0 leaves alone.
 * Invariants: R4. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Metric from "effect/Metric"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Semaphore from "effect/Semaphore"
import { readEach, seal, type Store, type StoreError, unseal } from "../cluster/Store.ts"
import { CatalogFeed } from "./CatalogFeed.ts"
import * as CatalogMetrics from "./CatalogMetrics.ts"
import * as CatalogState from "./CatalogState.ts"
import * as Conflicts from "./Conflicts.ts"
import * as EpochOrder from "./EpochOrder.ts"
import type * as Kind from "./Kind.ts"
import * as Stamp from "./Stamp.ts"

/** Prepared changes a node keeps at most. */
const maxPrepared = 1024
const flushAfter = "200 millis"
const aside = "aside/"
const folders = { records: ["records/", "values/"], prepared: ["prepared/", "values-prepared/"] } as const

const fileOf = (id: string): string => `${folders.records[id.includes("/") ? 1 : 0]}${id}`

const preparedFile = (change: CatalogState.CatalogRecord): string =>
  `${folders.prepared[change.kind === undefined ? 0 : 1]}${CatalogState.idOf(change).replace("/", "-")}-${
    CatalogState.keyOf(change)
  }`

const Text = Schema.fromJsonString(CatalogState.CatalogRecord)
const encode = Schema.encodeUnknownExit(Text)
/** What JSON says of a record is the record. */
const isRecord = Schema.is(CatalogState.CatalogRecord)

const toFile = (record: CatalogState.CatalogRecord): Uint8Array => {
  const exit = encode(record)
  if (Exit.isFailure(exit)) throw new TypeError("cannot encode a catalog record")
  return seal(new TextEncoder().encode(exit.value))
}

const decoder = new TextDecoder()

const fromFile = (bytes: Uint8Array): CatalogState.CatalogRecord | undefined => {
  const text = unseal(bytes)
  if (Option.isNone(text)) return undefined
  // the schema of a text starts a fiber for each
  const json = Result.try((): unknown => JSON.parse(decoder.decode(text.value)))
  return Result.isSuccess(json) && isRecord(json.success) ? json.success : undefined
}

const turnedAway = Effect.as(Metric.update(CatalogMetrics.refused, 1), false)

/** Moves a file that is not what it should be out of the way. Where even that is refused it stays until the right one
 * takes its place. */
export const setAside = Effect.fnUntraced(function*(store: Store["Service"], path: string, reason: string) {
  const at = yield* Clock.currentTimeMillis
  const to = `${aside}${path.replaceAll("/", "-")}-${at}`
  const moved = yield* Effect.result(store.move(path, to))
  yield* Metric.update(CatalogMetrics.setAside, 1)
  yield* Result.isSuccess(moved)
    ? Effect.logWarning("corrupt catalog file was set aside").pipe(
      Effect.annotateLogs({ file: store.location(path), aside: store.location(to), reason })
    )
    : Effect.logError("cannot set aside a corrupt catalog file").pipe(
      Effect.annotateLogs({ file: store.location(path), reason, cause: moved.failure.message })
    )
})

/** Logs the conflicts that a merge has revealed. */
const reportConflicts = (
  before: CatalogState.CatalogRecord | undefined,
  after: CatalogState.CatalogRecord | undefined
): Effect.Effect<void> =>
  Effect.forEach(
    Conflicts.of(after).filter(({ stamp }) => !Conflicts.of(before).some((old) => Stamp.isSameWrite(old.stamp, stamp))),
    ({ alias, lost, serving, stamp }) =>
      (lost === undefined
        ? Effect.logWarning("a removal lost to a concurrent deploy")
        : Effect.logWarning("a deploy lost to a concurrent deploy")).pipe(
          Effect.annotateLogs({
            function: after?.name,
            alias,
            serving,
            ...(lost === undefined ? {} : { lost }),
            master: stamp.master
          }),
          Effect.andThen(Metric.update(CatalogMetrics.conflicts, 1))
        ),
    { discard: true }
  )

export class RecordStore {
  readonly state: CatalogState.CatalogState
  readonly feed: CatalogFeed
  private readonly store: Store["Service"]
  private readonly prepared = new Map<string, CatalogState.CatalogRecord>()
  /** Records whose file is older than they are. */
  private readonly unwritten = new Set<string>()
  /** Ids whose record is on the disk and that may have prepared changes to forget. */
  private readonly unsettled = new Set<string>()
  private readonly refused = new Set<string>()
  private readonly dirty = Latch.makeUnsafe(false)
  private readonly locks = Array.from({ length: CatalogState.buckets }, () => Semaphore.makeUnsafe(1))
  private readonly flushes = Semaphore.makeUnsafe(1)
  private sequence = 0

  private constructor(store: Store["Service"], kinds: Kind.Kinds | undefined) {
    this.store = store
    this.state = CatalogState.make(kinds === undefined ? {} : { kinds })
    this.feed = new CatalogFeed(this.state)
  }

  /** Opens the records on the disk. */
  static readonly open: (
    store: Store["Service"],
    kinds?: Kind.Kinds
  ) => Effect.Effect<RecordStore, StoreError> = Effect.fnUntraced(
    function*(store: Store["Service"], kinds?: Kind.Kinds) {
      const ledger = new RecordStore(store, kinds)
      const list = (prefixes: ReadonlyArray<string>) =>
        Effect.map(Effect.forEach(prefixes, (prefix) => store.list(prefix)), (paths) => paths.flat())
      yield* ledger.load(yield* list(folders.records), (record) => CatalogState.apply(ledger.state, record))
      yield* ledger.load(yield* list(folders.prepared), (change, path) => ledger.keep(path, change))
      yield* ledger.settle()
      yield* Metric.update(CatalogMetrics.functions, ledger.state.visible)
      return ledger
    }
  )

  /** Reads records; a file without one is set aside. */
  private load(
    paths: ReadonlyArray<string>,
    use: (record: CatalogState.CatalogRecord, path: string) => void
  ): Effect.Effect<void, StoreError> {
    return readEach(this.store, paths, (path, read) => {
      if (Result.isFailure(read)) return read.failure
      const record = Option.isNone(read.success) ? undefined : fromFile(read.success.value)
      if (record === undefined || !CatalogState.isValid(record)) {
        return setAside(this.store, path, record === undefined ? "truncated or modified" : "a stamp is out of range")
      }
      use(record, path)
      return Effect.void
    })
  }

  /** The record of this id (`CatalogState.idOf`): of a function, its name. */
  get(id: string): CatalogState.CatalogRecord | undefined {
    return CatalogState.get(this.state, id)
  }

  /** The stamp for the next write in a reign, above all that were merged or prepared here. */
  nextStamp(epoch: number, master: string, now?: number): Stamp.Stamp {
    return CatalogState.nextStamp(this.state, { epoch, master, above: this.sequence, now })
  }

  /** The highest epoch that wrote here. */
  get epoch(): number {
    const epochs = [...this.prepared.values()].map((change) => CatalogState.stampOf(change)?.epoch ?? 0)
    return Math.max(this.state.highestByEpoch?.stamp.epoch ?? 0, ...epochs)
  }

  private lock<A, E>(id: string, effect: Effect.Effect<A, E>): Effect.Effect<A, E> {
    const lock = this.locks[CatalogState.bucketOf(id)]
    return lock === undefined ? effect : Effect.uninterruptible(lock.withPermit(effect))
  }

  /** Merges what other nodes have on their disks; true if it was news. It waits for nothing, however many come. */
  learn(record: CatalogState.CatalogRecord): Effect.Effect<boolean> {
    return Effect.suspend(() => {
      if (!CatalogState.isValid(record)) return turnedAway
      const before = this.get(CatalogState.idOf(record))
      if (CatalogState.apply(this.state, Conflicts.resolve(this.state, record)) === undefined) {
        return Effect.succeed(false)
      }
      this.unwritten.add(CatalogState.idOf(record))
      return this.changed(record, before)
    })
  }

  /** Merges a write of our own: it is seen only if it is on the disk. True if it was news. */
  commit(change: CatalogState.CatalogRecord): Effect.Effect<boolean, StoreError> {
    const id = CatalogState.idOf(change)
    if (!CatalogState.isValid(change)) return turnedAway
    return this.lock(
      id,
      Effect.gen({ self: this }, function*() {
        const before = this.get(id)
        const resolved = Conflicts.resolve(this.state, change)
        const merged = CatalogState.mergeBy(this.state.kinds, before ?? CatalogState.emptyOf(change), resolved)
        if (before !== undefined && CatalogState.canonical(before) === CatalogState.canonical(merged)) return false
        yield* this.store.replace(fileOf(id), toFile(merged))
        this.written(id, before)
        CatalogState.apply(this.state, Conflicts.resolve(this.state, change))
        return yield* this.changed(change, before)
      })
    )
  }

  private changed(
    change: CatalogState.CatalogRecord,
    before: CatalogState.CatalogRecord | undefined
  ): Effect.Effect<true> {
    this.dirty.openUnsafe()
    this.feed.touch(change.name)
    return reportConflicts(before, this.get(CatalogState.idOf(change))).pipe(
      Effect.andThen(Metric.update(CatalogMetrics.functions, this.state.visible)),
      Effect.as(true)
    )
  }

  /** The file has what `record` has; if more was learned meanwhile, it is written again. */
  private written(id: string, record: CatalogState.CatalogRecord | undefined): void {
    if (this.get(id) !== record) {
      this.unwritten.add(id)
      return
    }
    this.unwritten.delete(id)
    this.unsettled.add(id)
  }

  /** Merges what has to be known from now on, on the disk first unless the disk refuses. True if it was news. */
  merge(record: CatalogState.CatalogRecord): Effect.Effect<boolean> {
    return Effect.catch(
      this.commit(record),
      (error) => Effect.andThen(this.complain(CatalogState.idOf(record), error), this.learn(record))
    )
  }

  private complain(id: string, error: StoreError): Effect.Effect<void> {
    const isNews = this.refused.size === 0
    this.refused.add(id)
    if (!isNews) return Effect.void
    return Effect.logError("cannot write the catalog to disk; serving it from memory and trying again").pipe(
      Effect.annotateLogs({ function: id, cause: error.message })
    )
  }

  private writeAgain(id: string): Effect.Effect<void> {
    const path = fileOf(id)
    const write = Effect.suspend(() => {
      const record = this.get(id)
      const done = Effect.sync(() => {
        this.refused.delete(id)
        this.written(id, record)
      })
      return Effect.andThen(
        record === undefined ? this.store.remove(path) : this.store.replace(path, toFile(record)),
        done
      )
    })
    return Effect.catch(this.lock(id, write), (error) => this.complain(id, error))
  }

  /** Brings the disk up to date; what it refuses stays for the next time. */
  readonly flush: Effect.Effect<void> = this.flushes.withPermit(Effect.suspend(() => {
    this.dirty.closeUnsafe()
    const marker = EpochOrder.clockMarker(this.state)
    if (marker !== undefined && CatalogState.apply(this.state, marker) !== undefined) this.unwritten.add(marker.name)
    for (const id of CatalogState.takeForgotten(this.state)) this.unwritten.add(id)
    return Effect.forEach([...this.unwritten], (id) => this.writeAgain(id), { concurrency: 4, discard: true }).pipe(
      Effect.andThen(Effect.suspend(() => {
        const ids = new Set(this.unsettled)
        this.unsettled.clear()
        return this.settle(ids)
      }))
    )
  }))

  /** Brings the disk up to date a moment after each change, when whoever waits for the change has been answered. */
  readonly flushing: Effect.Effect<never> = Effect.forever(
    this.dirty.await.pipe(Effect.andThen(Effect.sleep(flushAfter)), Effect.andThen(this.flush))
  )

  /** Puts a change on the disk without showing it; false if it is known to have failed or been taken already. */
  prepare(change: CatalogState.CatalogRecord): Effect.Effect<boolean, StoreError> {
    const stamp = CatalogState.stampOf(change)
    const path = preparedFile(change)
    const id = CatalogState.idOf(change)
    return this.lock(
      id,
      Effect.gen({ self: this }, function*() {
        if (stamp === undefined || !CatalogState.isValid(change)) return false
        if (CatalogState.verdict(this.get(CatalogState.idOf(change)), stamp) !== "unknown") return false
        if (this.prepared.size >= maxPrepared && !this.prepared.has(path)) return false
        yield* this.store.replace(path, toFile(change))
        this.keep(path, change)
        yield* Metric.update(CatalogMetrics.prepared, this.prepared.size)
        return true
      })
    )
  }

  private keep(path: string, change: CatalogState.CatalogRecord): void {
    this.prepared.set(path, change)
    this.sequence = Math.max(this.sequence, CatalogState.stampOf(change)?.sequence ?? 0)
  }

  /** The prepared changes whose end is not known. */
  get pending(): ReadonlyArray<CatalogState.CatalogRecord> {
    return [...this.prepared.values()].filter((change) => !this.isOver(change))
  }

  /** The change was taken or has failed. */
  private isOver(change: CatalogState.CatalogRecord): boolean {
    const stamp = CatalogState.stampOf(change)
    return stamp === undefined || CatalogState.verdict(this.get(CatalogState.idOf(change)), stamp) !== "unknown"
  }

  /** Forgets a prepared change. */
  discard(change: CatalogState.CatalogRecord): Effect.Effect<void> {
    const path = preparedFile(change)
    this.prepared.delete(path)
    return Effect.andThen(
      Metric.update(CatalogMetrics.prepared, this.prepared.size),
      Effect.ignore(this.store.remove(path))
    )
  }

  /** Forgets the prepared changes (of `ids`) that were taken or have failed, if that is on the disk. */
  private settle(ids?: ReadonlySet<string>): Effect.Effect<void> {
    const isWritten = (id: string) => ids === undefined || (ids.has(id) && !this.unwritten.has(id))
    const done = [...this.prepared.values()].filter((change) =>
      isWritten(CatalogState.idOf(change)) && this.isOver(change)
    )
    return Effect.forEach(done, (change) => this.discard(change), { discard: true })
  }
}
