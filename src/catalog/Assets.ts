/** Manages the files that are deployed along with a function's code.
 *
 * Assets are uploaded in parts, and each part must be on min(N, 3) disks before the deploy. A node extracts a
 * function's assets when it starts the first instance, and deletes the extracted files once the function is idle.
 * Invariants: R4. */
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Semaphore from "effect/Semaphore"
import type { ClusterManager } from "../cluster/ClusterManager.ts"
import type { ClusterView } from "../cluster/state/ClusterView.ts"
import * as AssetIndex from "../functions/AssetIndex.ts"
import { monotonicTime } from "../membership/Alarm.ts"
import * as Member from "../swim/Member.ts"
import { copies } from "./AntiEntropy.ts"
import type { AssetCache } from "./AssetCache.ts"
import type { Bundles } from "./Bundles.ts"
import * as CatalogPeers from "./CatalogPeers.ts"
import { Invalid, maxKept, NoCopy, NotDurable } from "./CatalogRpc.ts"
import * as CatalogState from "./CatalogState.ts"
import type { RecordStore } from "./RecordStore.ts"

/** Timeouts for replicating a batch of parts and a single part. */
const keepTimeout = "15 seconds"
const keepOneTimeout = "5 seconds"
const maxConcurrency = 4
/** The maximum number of parts that a node stores for unfinished or abandoned deploys. */
const maxWaiting = 512
/** How long unused assets stay extracted. */
const idleMs = 10 * 60_000
const sweepMs = 60_000
/** The maximum total size of the extracted assets on a node. When a node reaches this limit, it deletes all unused
 * asset directories. */
const maxExtractedBytes = 8 * 1024 * 1024 * 1024

/** Some nodes run 0.1.0, which does not support assets. Nothing was changed. Retry after upgrading those nodes. */
export class OldNodes extends Schema.TaggedError<OldNodes>()("OldNodes", { nodes: Schema.Array(Schema.String) }) {
  override get message(): string {
    return `${this.nodes.join(", ")} cannot run functions that have assets: ` +
      "upgrade every node to the same Shoal version, then deploy again"
  }
}

export interface Assets {
  /** Returns the parts that still need to be uploaded. */
  readonly missing: (digests: ReadonlyArray<string>) => Effect.Effect<ReadonlyArray<string>, OldNodes>
  /** Stores a part on min(N, 3) disks. */
  readonly receive: (digest: string, bytes: Uint8Array) => Effect.Effect<void, Invalid | NotDurable | OldNodes>
  /** Checks that a bundle's assets can be deployed, and replicates their parts. Returns whether the bundle has
   * assets. */
  readonly admit: (name: string, bundle: Uint8Array) => Effect.Effect<boolean, Invalid | NotDurable>
  /** Stores durable copies of parts, fetching them from `holder`. */
  readonly keep: (digests: ReadonlyArray<string>, holder: string) => Effect.Effect<void, NoCopy>
  /** Extracts a bundle's assets and returns the entry point, or undefined if the bundle has no assets. */
  readonly open: (bundle: string) => Effect.Effect<string | undefined, NoCopy>
  /** Deletes a bundle's extracted assets if they were modified, so that the next cold start extracts them again.
   * Returns true if they were deleted. */
  readonly repair: (bundle: string) => Effect.Effect<boolean, NoCopy>
  /** Periodically removes unused asset directories. */
  readonly run: Effect.Effect<never>
}

interface Dependencies {
  readonly cluster: ClusterManager["Service"]
  readonly peers: CatalogPeers.CatalogPeers["Service"]
  readonly ledger: RecordStore
  readonly bundles: Bundles
  readonly digests: Digest.Digest["Service"]
  /** Required to run functions that have assets. */
  readonly folders: AssetCache["Service"] | undefined
}

const oldNodes = (view: ClusterView): ReadonlyArray<string> =>
  view.members
    .filter(({ meta, status }) => Member.isActive(status) && meta !== undefined && !meta.files)
    .map(({ id }): string => id).sort()

const checkSupported = ({ peers }: Dependencies): Effect.Effect<void, OldNodes> =>
  Effect.flatMap(peers.view, (view) => {
    const nodes = oldNodes(view)
    return nodes.length === 0 ? Effect.void : Effect.fail(new OldNodes({ nodes }))
  })

/** Copies parts to peers, starting with the master and replicas, until enough nodes have stored them. */
const replicate = Effect.fnUntraced(function*({ peers }: Dependencies, name: string, digests: ReadonlyArray<string>) {
  const view = yield* peers.view
  const others = CatalogPeers.others(view)
  const needed = Math.min(others.length + 1, copies)
  const reasons: Array<string> = []
  const batches = Array.from(
    { length: Math.ceil(digests.length / maxKept) },
    (_, i) => digests.slice(i * maxKept, (i + 1) * maxKept)
  )
  const within = digests.length === 1 ? keepOneTimeout : keepTimeout
  const ask = (id: string) =>
    Effect.forEach(
      batches,
      (batch) => peers.call({ id, within }, (client) => client.CatalogKeep({ digests: batch, holder: view.self })),
      { discard: true }
    ).pipe(Effect.result)
  let made = 1
  for (let next = 0; made < needed && next < others.length;) {
    const asked = others.slice(next, next + needed - made)
    next += asked.length
    for (const [i, answer] of (yield* Effect.forEach(asked, ask, { concurrency: "unbounded" })).entries()) {
      if (Result.isSuccess(answer)) made++
      else reasons.push(`${asked[i]}: ${answer.failure.detail}`)
    }
  }
  if (made < needed) return yield* new NotDurable({ name, copies: made, needed, detail: reasons.join("; ") })
})

/** Counts the local parts that no local bundle references. */
const countUnreferenced = ({ bundles }: Dependencies): number => {
  const needed = bundles.neededParts()
  let count = 0
  for (const digest of bundles.parts.blobs.verifiedAt.keys()) if (!needed.has(digest)) count++
  return count
}

const platformProblem = (
  { folders }: Dependencies,
  { platforms }: AssetIndex.Index,
  node: string
): string | undefined =>
  platforms === undefined || folders === undefined || platforms.includes(folders.platform)
    ? undefined
    : `the function has native add-ons for ${
      platforms.join(", ") || "conflicting platforms"
    }, but ${node} runs on ${folders.platform}: ` +
      "install the function's packages for that platform (npm install --os=OS --cpu=CPU --libc=LIBC), then deploy again"

const admit = Effect.fnUntraced(function*(parts: Dependencies, name: string, bundle: Uint8Array) {
  const index = AssetIndex.decode(bundle)
  if (Result.isFailure(index)) return yield* new Invalid({ detail: `invalid assets for ${name}: ${index.failure}` })
  if (index.success === undefined) return false
  yield* Effect.mapError(checkSupported(parts), ({ message }) => new Invalid({ detail: message }))
  const { self } = yield* parts.peers.view
  const problem = platformProblem(parts, index.success, self)
  if (problem !== undefined) return yield* new Invalid({ detail: problem })
  const digests = index.success.parts.map(({ digest }) => digest)
  yield* Effect.forEach(digests, (digest) => parts.bundles.parts.ensure(digest), {
    concurrency: maxConcurrency,
    discard: true
  })
    .pipe(
      Effect.mapError(() =>
        new Invalid({
          detail: `some assets of ${name} are missing: upload them with PUT /system/files/SHA256, then deploy again`
        })
      )
    )
  yield* replicate(parts, name, digests)
  return true
})

/** Tracks the extracted asset directories and when each was last used. */
class ExtractedAssets {
  private readonly used = new Map<string, { readonly bytes: number; at: number }>()
  private readonly lock = Semaphore.makeUnsafe(1)
  private readonly parts: Dependencies

  constructor(parts: Dependencies) {
    this.parts = parts
  }

  private readonly read = Effect.fnUntraced({ self: this }, function*(this: ExtractedAssets, digest: string) {
    const { bundles } = this.parts
    yield* bundles.parts.ensure(digest)
    const bytes = yield* bundles.parts.blobs.read(digest)
    if (Option.isSome(bytes)) return bytes.value
    // The read found a corrupt file and set it aside, so fetch the part again.
    yield* bundles.parts.ensure(digest)
    const again = yield* bundles.parts.blobs.read(digest)
    return Option.isSome(again)
      ? again.value
      : yield* new NoCopy({ detail: "cannot read part of the function's assets from disk" })
  })

  readonly open = Effect.fnUntraced({ self: this }, function*(this: ExtractedAssets, bundle: string) {
    const { bundles, folders, peers } = this.parts
    const index = yield* bundles.index(bundle)
    if (index === undefined) return undefined
    if (folders === undefined) return yield* new NoCopy({ detail: "no asset directory is configured on this node" })
    const problem = platformProblem(this.parts, index, (yield* peers.view).self)
    if (problem !== undefined) return yield* new NoCopy({ detail: problem })
    yield* this.lock.withPermit(Effect.uninterruptible(Effect.gen({ self: this }, function*() {
      const known = this.used.get(bundle)
      const now = yield* monotonicTime
      if (known !== undefined) return void (known.at = now)
      const bytes = index.files.reduce((sum, { slices }) => sum + slices.reduce((all, [, , size]) => all + size, 0), 0)
      if (this.bytes + bytes > maxExtractedBytes) yield* this.clear(now)
      if (this.bytes + bytes > maxExtractedBytes) {
        return yield* new NoCopy({
          detail: `the assets of running functions would exceed this node's limit of ${maxExtractedBytes} bytes`
        })
      }
      yield* Effect.catchTag(
        folders.make(bundle, index, this.read),
        "StoreError",
        (error) => new NoCopy({ detail: error.message })
      )
      this.used.set(bundle, { bytes, at: now })
    })))
    return folders.location(bundle, index.entry)
  })

  readonly repair = Effect.fnUntraced({ self: this }, function*(this: ExtractedAssets, bundle: string) {
    const { bundles, folders } = this.parts
    const index = yield* bundles.index(bundle)
    if (folders === undefined || index === undefined || !this.used.has(bundle)) return false
    return yield* this.lock.withPermit(Effect.uninterruptible(Effect.gen({ self: this }, function*() {
      if (yield* folders.isWhole(bundle, index, this.read)) return false
      yield* Effect.logWarning("function assets were modified on disk; extracting them again").pipe(
        Effect.annotateLogs({ folder: folders.location(bundle, "") })
      )
      yield* this.remove(bundle)
      return true
    })))
  })

  private get bytes(): number {
    return [...this.used.values()].reduce((sum, { bytes }) => sum + bytes, 0)
  }

  private remove(bundle: string): Effect.Effect<void> {
    this.used.delete(bundle)
    return this.parts.folders?.remove(bundle) ?? Effect.void
  }

  /** The bundles that have a running instance on this node. */
  private readonly running = Effect.gen({ self: this }, function*() {
    const { cluster, ledger, peers } = this.parts
    const { bootId } = yield* peers.view
    const here = new Set(
      (yield* cluster.routesOf)
        .filter(({ nodes }) => nodes.some((node) => node.bootId === bootId)).map(({ version }) => version)
    )
    const bundles = new Set<string>()
    for (const records of here.size === 0 ? [] : CatalogState.visibleIn(ledger.state)) {
      for (const { manifest } of records.flatMap(({ versions }) => versions)) {
        if (here.has(manifest.version)) bundles.add(manifest.bundle)
      }
    }
    return bundles
  })

  /** Removes directories that were last used before `since` and have no running instance. */
  private clear(since: number): Effect.Effect<void> {
    return Effect.gen({ self: this }, function*() {
      const idle = [...this.used].filter(([, { at }]) => at < since)
      if (idle.length === 0) return
      const running = yield* this.running
      for (const [bundle] of idle) if (!running.has(bundle)) yield* this.remove(bundle)
    })
  }

  readonly sweep: Effect.Effect<void> = Effect.flatMap(
    monotonicTime,
    (now) => this.lock.withPermit(this.clear(now - idleMs))
  )
}

export const make = (parts: Dependencies): Assets => {
  const { bundles, digests } = parts
  const extracted = new ExtractedAssets(parts)
  const { blobs } = bundles.parts
  const checkCapacity = (digests: ReadonlyArray<string>) =>
    Effect.suspend(() =>
      digests.every((digest) => blobs.verifiedAt.has(digest)) || countUnreferenced(parts) < maxWaiting
        ? Effect.void
        : new NoCopy({
          detail:
            `too many uploads are waiting to be deployed (the limit is ${maxWaiting}); unused uploads expire after 10 minutes`
        })
    )
  return {
    missing: Effect.fnUntraced(function*(wanted) {
      yield* checkSupported(parts)
      const found = yield* Effect.forEach(
        wanted,
        (digest) => Effect.map(Effect.option(bundles.parts.ensure(digest)), Option.isSome),
        { concurrency: maxConcurrency }
      )
      return wanted.filter((_, i) => found[i] !== true)
    }),
    receive: Effect.fnUntraced(function*(digest, bytes) {
      yield* checkSupported(parts)
      if (bytes.length > AssetIndex.maxPartBytes || digest !== (yield* digests.digestHex(Digest.sha256, bytes))) {
        return yield* new Invalid({
          detail: `the upload must be at most ${AssetIndex.maxPartBytes} bytes and match the SHA-256 in the URL`
        })
      }
      const name = `an uploaded asset part (${digest.slice(0, 12)})`
      const failed = (detail: string) => new NotDurable({ name, copies: 0, needed: 1, detail })
      yield* Effect.mapError(checkCapacity([digest]), ({ detail }) => failed(detail))
      yield* Effect.mapError(blobs.put(digest, bytes), ({ message }) => failed(message))
      yield* replicate(parts, name, [digest])
    }),
    admit: (name, bundle) => admit(parts, name, bundle),
    keep: (digests, holder) =>
      Effect.andThen(
        checkCapacity(digests),
        Effect.forEach(digests, (digest) => bundles.parts.ensure(digest, holder), {
          concurrency: maxConcurrency,
          discard: true
        })
      ),
    open: extracted.open,
    repair: extracted.repair,
    run: Effect.forever(Effect.andThen(Effect.sleep(sweepMs), extracted.sweep))
  }
}
