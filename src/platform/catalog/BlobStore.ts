/** A directory of files addressed by SHA-256. Missing or corrupt files are fetched from peers.
 *
 * When the disk is full, new files are written to a temporary overflow store. Overflow files can be executed and sent
 * to peers, but they do not count as durable copies. */
import * as Cache from "effect/Cache"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Metric from "effect/Metric"
import * as Option from "effect/Option"
import * as Random from "effect/Random"
import * as Result from "effect/Result"
import * as Semaphore from "effect/Semaphore"
import { monotonicTime } from "../../library/actor/MonotonicClock.ts"
import { type Read, readEach, type Store, type StoreError } from "../../library/cluster/Store.ts"
import * as CatalogMetrics from "./CatalogMetrics.ts"
import * as CatalogPeers from "./CatalogPeers.ts"
import { chunkBytes, NoCopy } from "./CatalogRpc.ts"
import { setAside } from "./RecordStore.ts"

/** Grace period before an unreferenced file is deleted, in case a deploy or a starting instance still needs it. */
export const graceMs = 10 * 60_000
/** How long a verified file is trusted without being hashed again. */
const freshMs = 60_000
/** The maximum number of peers to ask for one file. */
const maxPeers = 8
const firstChunkBytes = 8 * 1024

/** Number of files to verify between pauses. */
const verifyBatchSize = 64
const verifyPause = "100 millis"

/** Capacity of the overflow store, in bytes. */
const maxOverflowBytes = 256 * 1024 * 1024
/** Interval between attempts to move overflow files to the disk. */
const retryMs = 10_000

const isDigest = (text: string): boolean => /^[0-9a-f]{64}$/.test(text)

/** Splits a file for a transfer. Progress is seen only when a chunk is complete, so the first one is small enough to
 * cross a slow link before any timeout. */
export const split = (bytes: Uint8Array): ReadonlyArray<Uint8Array> => {
  const chunks = []
  for (let from = 0, to = firstChunkBytes; from < bytes.length; [from, to] = [to, to + chunkBytes]) {
    chunks.push(bytes.subarray(from, to))
  }
  return chunks
}

/** Fetches a file from one peer and verifies its digest. */
const fetchFrom = Effect.fnUntraced(function*(id: string, digest: string) {
  const peers = yield* CatalogPeers.CatalogPeers
  const digests = yield* Digest.Digest
  const bytes = yield* peers.download(id, digest)
  if ((yield* digests.digestHex(Digest.sha256, bytes)) === digest) return bytes
  yield* Effect.logWarning("a bundle received from a peer does not match its checksum").pipe(
    Effect.annotateLogs({ peer: id, digest })
  )
  return yield* new NoCopy({ detail: `${id} sent a corrupt bundle` })
})

/** Requests a file from one peer after another, starting with `holder`. */
const fetch = Effect.fnUntraced(function*(digest: string, holder: string | undefined) {
  const peers = yield* CatalogPeers.CatalogPeers
  const view = yield* peers.view
  // A worker node's uplink may not have a new bundle yet, so the master comes second.
  const nearest = CatalogPeers.nearestFirst(view, 1).slice(0, 1)
  const [first, ...rest] = CatalogPeers.others(view)
  const others = [...nearest, ...(first === undefined ? [] : [first]), ...(yield* Random.shuffle(rest))]
  const candidates = [...new Set(holder === undefined || holder === view.self ? others : [holder, ...others])]
    .slice(0, maxPeers)
  const silent: Array<string> = []
  for (const id of candidates) {
    const bytes = yield* Effect.result(fetchFrom(id, digest))
    const outcome = Result.isSuccess(bytes) ? "ok" : "failed"
    yield* Metric.update(Metric.withAttributes(CatalogMetrics.fetches, { outcome }), 1)
    if (Result.isSuccess(bytes)) return bytes.success
    if (bytes.failure._tag === "Unreachable") silent.push(`${id} (${bytes.failure.detail})`)
  }
  if (silent.length > 0) {
    return yield* new NoCopy({ detail: `cannot fetch the bundle from ${silent.join(", ")}`, transient: true })
  }
  return yield* new NoCopy({
    detail: candidates.length === 0
      ? "there is no other node to fetch the bundle from"
      : `none of ${candidates.join(", ")} has the bundle`
  })
})

/** Tracks and verifies local files. Operations on the same file are serialized. */
export class BlobStore {
  /** When each file was last verified. */
  readonly verifiedAt = new Map<string, number>()
  /** Files that were corrupted or deleted and have not been restored. */
  readonly lost = new Set<string>()
  /** Files that have not been verified since startup. */
  readonly unverified = new Set<string>()
  /** When each file became unreferenced. */
  private readonly unneeded = new Map<string, number>()
  private readonly locks = Array.from({ length: 64 }, () => Semaphore.makeUnsafe(1))
  private readonly store: Store["Service"]
  private readonly digests: Digest.Digest["Service"]
  private readonly folder: string
  private readonly learn: (digest: string, bytes: Uint8Array) => void
  private readonly spare: Store["Service"] | undefined
  /** The size of each file in the overflow store. */
  private readonly overflowSizes = new Map<string, number>()
  private retryAt = 0

  /** `learn` is called with each file that is stored or verified. */
  constructor(parts: {
    readonly store: Store["Service"]
    readonly digests: Digest.Digest["Service"]
    readonly folder: string
    readonly learn?: (digest: string, bytes: Uint8Array) => void
    readonly spare?: Store["Service"] | undefined
  }) {
    this.store = parts.store
    this.digests = parts.digests
    this.folder = parts.folder
    this.learn = parts.learn ?? (() => {})
    this.spare = parts.spare
  }

  at(digest: string): string {
    return `${this.folder}${digest}`
  }

  private storeOf(digest: string): Store["Service"] {
    return this.spare !== undefined && this.overflowSizes.has(digest) ? this.spare : this.store
  }

  location(digest: string): string {
    return this.storeOf(digest).location(this.at(digest))
  }

  private lock<A, E>(digest: string, effect: Effect.Effect<A, E>): Effect.Effect<A, E> {
    const lock = this.locks[Number.parseInt(digest.slice(0, 2), 16) % this.locks.length]
    return lock === undefined ? effect : Effect.uninterruptible(lock.withPermit(effect))
  }

  /** Whether this node has a durable copy of the file. Files in the overflow store are not durable. */
  holds(digest: string): boolean {
    return this.verifiedAt.has(digest) && !this.overflowSizes.has(digest)
  }

  /** Detects files that another program has deleted. */
  readonly audit: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    if (this.verifiedAt.size === 0) return
    const paths = new Set(yield* this.store.list(this.folder))
    const gone = [...this.verifiedAt.keys()].filter((digest) => this.holds(digest) && !paths.has(this.at(digest)))
    yield* Effect.forEach(gone, (digest) => this.check(digest), { discard: true })
  }).pipe(Effect.ignore)

  isFresh(digest: string, now: number): boolean {
    return now - (this.verifiedAt.get(digest) ?? -Infinity) < freshMs
  }

  /** Reads and verifies a file, setting it aside if it is corrupt. */
  private verify(digest: string): Effect.Effect<Option.Option<Uint8Array>> {
    return Effect.flatMap(
      Effect.result(this.storeOf(digest).read(this.at(digest))),
      (read) => this.verifyRead(digest, read)
    )
  }

  private verifyRead(digest: string, read: Read): Effect.Effect<Option.Option<Uint8Array>> {
    return Effect.gen({ self: this }, function*() {
      const path = this.at(digest)
      const storeOf = this.storeOf(digest)
      this.unverified.delete(digest)
      const bytes = Result.getOrElse(read, () => Option.none<Uint8Array>())
      if (Option.isSome(bytes) && digest === (yield* this.digests.digestHex(Digest.sha256, bytes.value))) {
        this.verifiedAt.set(digest, yield* monotonicTime)
        this.lost.delete(digest)
        this.learn(digest, bytes.value)
        return bytes
      }
      const isNews = this.verifiedAt.delete(digest) || (Result.isFailure(read) && !this.lost.has(digest))
      if (isNews || Option.isSome(bytes)) this.lost.add(digest)
      this.overflowSizes.delete(digest)
      if (Option.isSome(bytes)) yield* setAside(storeOf, path, "checksum mismatch")
      else if (isNews) {
        yield* Effect.logWarning("cannot read a bundle or asset file").pipe(Effect.annotateLogs({
          file: storeOf.location(path),
          cause: Result.isFailure(read) ? read.failure.message : "the file is missing"
        }))
      }
      return Option.none()
    })
  }

  /** Reads a local file, verifying it unless it was verified recently. */
  read(digest: string): Effect.Effect<Option.Option<Uint8Array>> {
    return this.lock(
      digest,
      Effect.gen({ self: this }, function*() {
        if (!this.verifiedAt.has(digest)) return Option.none()
        const isFresh = this.isFresh(digest, yield* monotonicTime)
        const bytes = isFresh ? yield* Effect.option(this.storeOf(digest).read(this.at(digest))) : Option.none()
        return Option.isSome(bytes) && Option.isSome(bytes.value) ? bytes.value : yield* this.verify(digest)
      })
    )
  }

  /** Verifies a known file again and returns whether it is intact. */
  check(digest: string): Effect.Effect<boolean> {
    return Effect.suspend(() =>
      this.verifiedAt.has(digest) || this.lost.has(digest)
        ? Effect.map(this.lock(digest, this.verify(digest)), Option.isSome)
        : Effect.succeed(false)
    )
  }

  /** Verifies the queued files that cannot wait, judging by their first bytes. */
  verifyUrgent(isUrgent: (start: Uint8Array) => boolean): Effect.Effect<void> {
    return Effect.suspend(() => {
      const paths = [...this.unverified].map((digest) => this.at(digest)).filter((path) => {
        const start = this.store.peek?.(path)
        return start === undefined || isUrgent(start)
      })
      const verify = (path: string, read: Read) => Effect.asVoid(this.verifyRead(path.slice(this.folder.length), read))
      return readEach(this.store, paths, verify)
    })
  }

  /** Indexes the directory without reading any files. */
  readonly scan: Effect.Effect<void, StoreError> = Effect.suspend(() =>
    Effect.map(this.store.list(this.folder), (paths) => {
      for (const path of paths) this.verifiedAt.set(path.slice(this.folder.length), -Infinity)
    })
  )

  /** Indexes the directory and queues each file for verification, either in the background or on first use. */
  readonly scanAndQueue: Effect.Effect<void, StoreError> = Effect.suspend(() =>
    Effect.map(this.scan, () => {
      for (const digest of this.verifiedAt.keys()) this.unverified.add(digest)
    })
  )

  /** Verifies the queued files in throttled batches. */
  readonly verifyQueued: Effect.Effect<void> = Effect.suspend(() => {
    let count = 0
    return readEach(this.store, [...this.unverified].map((digest) => this.at(digest)), (path, read) => {
      const digest = path.slice(this.folder.length)
      const verify = this.unverified.has(digest) ? this.lock(digest, this.verifyRead(digest, read)) : Effect.void
      return ++count % verifyBatchSize === 0 ? Effect.andThen(verify, Effect.sleep(verifyPause)) : Effect.asVoid(verify)
    })
  })

  put(digest: string, bytes: Uint8Array): Effect.Effect<void, StoreError> {
    return this.lock(
      digest,
      Effect.gen({ self: this }, function*() {
        const now = yield* monotonicTime
        this.unneeded.delete(digest)
        if (this.isFresh(digest, now) || (this.verifiedAt.has(digest) && Option.isSome(yield* this.verify(digest)))) {
          return
        }
        yield* Effect.catch(
          this.store.replace(this.at(digest), bytes),
          (error) => this.saveToOverflow(digest, bytes, error)
        )
        this.verifiedAt.set(digest, now)
        this.lost.delete(digest)
        this.learn(digest, bytes)
      })
    )
  }

  /** Falls back to the overflow store after a failed disk write. */
  private saveToOverflow(digest: string, bytes: Uint8Array, refusal: StoreError): Effect.Effect<void, StoreError> {
    const total = [...this.overflowSizes.values()].reduce((sum, size) => sum + size, bytes.length)
    if (this.spare === undefined || total > maxOverflowBytes) return refusal
    return this.spare.replace(this.at(digest), bytes).pipe(
      Effect.mapError(() => refusal),
      Effect.andThen(Effect.sync(() => void this.overflowSizes.set(digest, bytes.length)))
    )
  }

  /** Moves a file from the overflow store to the disk. */
  persist(digest: string): Effect.Effect<void, StoreError> {
    const { spare, overflowSizes: spared } = this
    if (spare === undefined || !spared.has(digest)) return Effect.void
    const path = this.at(digest)
    return this.lock(
      digest,
      Effect.gen({ self: this }, function*() {
        const bytes = yield* spare.read(path)
        if (Option.isNone(bytes)) return
        yield* this.store.replace(path, bytes.value)
        spared.delete(digest)
        yield* Effect.ignore(spare.remove(path))
      })
    )
  }

  /** Cancels a file's pending garbage collection. */
  use(digest: string): void {
    this.unneeded.delete(digest)
  }

  /** Deletes files that have been unreferenced for longer than the grace period. */
  readonly sweep = Effect.fnUntraced({ self: this }, function*(this: BlobStore, isNeeded: (digest: string) => boolean) {
    const now = yield* monotonicTime
    for (const digest of this.lost) if (!isNeeded(digest)) this.lost.delete(digest)
    for (const digest of this.verifiedAt.keys()) {
      if (isNeeded(digest)) this.use(digest)
      else yield* this.expire(digest, now)
    }
    if (now < this.retryAt) return
    this.retryAt = now + retryMs
    yield* Effect.ignore(
      Effect.forEach([...this.overflowSizes.keys()], (digest) => this.persist(digest), { discard: true })
    )
  })

  /** Deletes a file after its grace period, unless it is used again before the lock is acquired. */
  private expire(digest: string, now: number): Effect.Effect<void> {
    const since = this.unneeded.get(digest) ?? now
    this.unneeded.set(digest, since)
    if (now - since <= graceMs) return Effect.void
    return this.lock(
      digest,
      Effect.suspend(() => {
        if (!this.unneeded.delete(digest)) return Effect.void
        this.verifiedAt.delete(digest)
        this.unverified.delete(digest)
        const storeOf = this.storeOf(digest)
        this.overflowSizes.delete(digest)
        return Effect.ignore(storeOf.remove(this.at(digest)))
      })
    )
  }
}

/** A blob store that fetches missing files from peers. */
export interface FetchingStore {
  readonly blobs: BlobStore
  /** Fetches the file if it is missing. If `holder` is given, that node is asked first, and the call succeeds only
   * once the local copy is verified and on disk. */
  readonly ensure: (digest: string, holder?: string) => Effect.Effect<void, NoCopy>
}

export const withFetching = Effect.fnUntraced(function*(blobs: BlobStore) {
  const holders = new Map<string, string>()
  const refused = (error: StoreError) => new NoCopy({ detail: error.message, disk: true })
  const have = Effect.fnUntraced(function*(digest: string) {
    if (yield* blobs.check(digest)) return
    const bytes = yield* fetch(digest, holders.get(digest))
    yield* Effect.mapError(blobs.put(digest, bytes), refused)
  })
  const fetches = yield* Cache.makeWith(have, {
    capacity: 1024,
    timeToLive: (exit) => Exit.isSuccess(exit) ? 0 : "200 millis"
  })
  const ensure: FetchingStore["ensure"] = Effect.fnUntraced(function*(digest, holder) {
    if (!isDigest(digest)) return yield* new NoCopy({ detail: "invalid SHA-256 digest" })
    const now = yield* monotonicTime
    blobs.use(digest)
    const isKnown = holder === undefined
      ? blobs.verifiedAt.has(digest) && !blobs.unverified.has(digest)
      : blobs.isFresh(digest, now)
    if (!isKnown) {
      if (holder !== undefined) holders.set(digest, holder)
      yield* Effect.ensuring(Cache.get(fetches, digest), Effect.sync(() => holders.delete(digest)))
    }
    if (holder !== undefined) yield* Effect.mapError(blobs.persist(digest), refused)
  })
  const made: FetchingStore = { blobs, ensure }
  return made
})
