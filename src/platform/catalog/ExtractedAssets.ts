/** Tracks the asset directories that a node has extracted. A function's assets are extracted when its first instance
 * starts, and deleted once the function is idle. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Semaphore from "effect/Semaphore"
import * as AssetIndex from "../../contract/AssetIndex.ts"
import * as Manifest from "../../contract/Manifest.ts"
import { monotonicTime } from "../../library/actor/MonotonicClock.ts"
import type { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import { hash } from "../../library/swim/TextHash.ts"
import type { AssetCache } from "./AssetCache.ts"
import type { Bundles } from "./Bundles.ts"
import type { CatalogPeers } from "./CatalogPeers.ts"
import { NoCopy } from "./CatalogRpc.ts"
import * as CatalogState from "./CatalogState.ts"
import type { RecordStore } from "./RecordStore.ts"

/** How long unused assets stay extracted. */
const idleMs = 10 * 60_000
/** A live version with more files than this stays extracted while it is idle, because extracting it again would slow
 * down its cold start noticeably. */
const manyFiles = 500
/** The maximum total size of the extracted assets on a node. When a node reaches this limit, it deletes all unused
 * asset directories. */
const maxExtractedBytes = 8 * 1024 * 1024 * 1024

export interface Dependencies {
  readonly cluster: ClusterManager["Service"]
  readonly peers: CatalogPeers["Service"]
  readonly recordStore: RecordStore
  readonly bundles: Bundles
  /** Required to run functions that have assets. */
  readonly folders: AssetCache["Service"]
}

/** A bundle's assets, or one directory of them. */
interface Selection {
  readonly bundle: string
  readonly directory?: string
}

const nameOf = ({ bundle, directory }: Selection): string =>
  directory === undefined ? bundle : `${bundle}-${hash(directory)}`

interface Extracted {
  readonly selection: Selection
  readonly entry: string
  readonly files: number
  readonly bytes: number
  /** The digests of the parts whose files other versions may link to. */
  shared: ReadonlyArray<string>
  /** When the directory was last used, or undefined while it is being extracted. */
  at: number | undefined
}

export const platformProblem = (
  folders: Dependencies["folders"],
  { platforms }: AssetIndex.Stored,
  node: string
): string | undefined => {
  if (platforms === undefined || platforms.includes(folders.platform)) return undefined

  const builtFor = platforms.join(", ") || "conflicting platforms"
  return `the function has native add-ons for ${builtFor}, but ${node} runs on ${folders.platform}: ` +
    "install the function's packages for that platform (npm install --os=OS --cpu=CPU --libc=LIBC), then deploy again"
}

const readPart = Effect.fnUntraced(function*({ parts }: Bundles, digest: string) {
  // If the first read finds a corrupt file, it sets the file aside, and the second attempt fetches the part again.
  for (let attempt = 0; attempt < 2; attempt++) {
    yield* parts.ensure(digest)
    const bytes = yield* parts.blobs.read(digest)
    if (Option.isSome(bytes)) return bytes.value
  }
  return yield* new NoCopy({ detail: "cannot read part of the function's assets from disk" })
})

/** Reads an index's file list. */
export const expand = (
  bundles: Bundles,
  stored: AssetIndex.Stored
): Effect.Effect<Result.Result<AssetIndex.Index, string>, NoCopy> =>
  Effect.map(
    Effect.forEach(AssetIndex.listOf(stored), ({ digest }) => readPart(bundles, digest)),
    (list) => AssetIndex.expand(stored, list)
  )

/** Reads one file of a bundle without extracting it. */
export const readText = Effect.fnUntraced(
  function*(bundles: Bundles, { parts }: AssetIndex.Index, { slices }: AssetIndex.File) {
    const decoder = new TextDecoder()
    let text = ""
    for (const [part, start, length] of slices) {
      const bytes = yield* readPart(bundles, parts[part]?.digest ?? "")
      text += decoder.decode(bytes.subarray(start, start + length), { stream: true })
    }
    return text
  }
)

/** Like `readText`, by the file's path. Returns undefined if the bundle lacks it. */
export const readFile = Effect.fnUntraced(function*(bundles: Bundles, digest: string, path: string) {
  yield* bundles.ensure(digest)
  const stored = yield* bundles.index(digest)
  const index = stored && Result.getOrUndefined(yield* expand(bundles, stored))
  const file = index?.files.find((each) => each.path === path)
  return index && file && (yield* readText(bundles, index, file))
})

/** A worker runs in its extracted directory and could modify it, so its files are never shared with other versions. */
const isWorker = ({ entry }: AssetIndex.Index): boolean => /\.[cm]?js$/.test(entry)

export class ExtractedAssets {
  readonly #used = new Map<string, Extracted>()
  /** Extracting a large app takes many seconds, so it must not hold up every other function. */
  readonly #locks: Array<Semaphore.Semaphore> = []
  readonly #parts: Dependencies

  constructor(parts: Dependencies) {
    this.#parts = parts
  }

  readonly #read = (digest: string): Effect.Effect<Uint8Array, NoCopy> => readPart(this.#parts.bundles, digest)

  #lockOf(name: string): Semaphore.Semaphore {
    return this.#locks[Math.abs(hash(name)) % 64] ??= Semaphore.makeUnsafe(1)
  }

  #lock<A, E>(name: string, effect: Effect.Effect<A, E>): Effect.Effect<A, E> {
    return this.#lockOf(name).withPermit(Effect.uninterruptible(effect))
  }

  readonly #index = Effect.fnUntraced({ self: this }, function*(this: ExtractedAssets, selection: Selection) {
    const stored = yield* this.#parts.bundles.index(selection.bundle)
    if (stored === undefined) return undefined
    const index = yield* expand(this.#parts.bundles, stored)
    if (Result.isFailure(index)) return yield* new NoCopy({ detail: index.failure })
    if (selection.directory === undefined) return index.success
    const files = index.success.files.filter(({ path }) => path.startsWith(`${selection.directory}/`))
    return { entry: selection.directory, parts: stored.parts, files } satisfies AssetIndex.Index
  })

  /** Finds the directory that has the most parts in common with `index`. */
  readonly #baseOf = Effect.fnUntraced({ self: this }, function*(this: ExtractedAssets, index: AssetIndex.Index) {
    const wanted = new Set(isWorker(index) ? [] : index.parts.map(({ digest }) => digest))
    let base: Selection | undefined
    let best = 1
    for (const { selection, shared } of this.#used.values()) {
      const count = shared.filter((digest) => wanted.has(digest)).length
      if (count >= best) [base, best] = [selection, count]
    }
    if (base === undefined) return undefined
    // Without a base, every file is written.
    const found = yield* Effect.orElseSucceed(this.#index(base), () => undefined)
    return found && { name: nameOf(base), index: found }
  })

  readonly #extract = Effect.fnUntraced({ self: this }, function*(this: ExtractedAssets, selection: Selection) {
    const { folders, peers } = this.#parts
    const name = nameOf(selection)
    const index = yield* this.#index(selection)
    if (index === undefined) return undefined
    const problem = platformProblem(folders, index, (yield* peers.view).self)
    if (problem !== undefined) return yield* new NoCopy({ detail: problem })
    const bytes = index.files.reduce((sum, file) => sum + AssetIndex.sizeOf(file), 0)
    const isFull = () => this.#used.values().reduce((sum, each) => sum + each.bytes, bytes) > maxExtractedBytes
    if (isFull()) yield* this.#clear(yield* monotonicTime, { keepsLive: false })
    if (isFull()) {
      return yield* new NoCopy({
        detail: `the assets of running functions would exceed this node's limit of ${maxExtractedBytes} bytes`
      })
    }
    const { entry, files, parts } = index
    const extracted: Extracted = { selection, entry, files: files.length, bytes, shared: [], at: undefined }
    this.#used.set(name, extracted)
    yield* folders.make(name, index, this.#read, yield* this.#baseOf(index)).pipe(
      Effect.catchTag("StoreError", (error) => new NoCopy({ detail: error.message })),
      Effect.onError(() => Effect.sync(() => this.#used.delete(name)))
    )
    const used = new Set(isWorker(index) ? [] : files.flatMap(({ slices }) => slices.map(([part]) => part)))
    extracted.shared = parts.filter((_, part) => used.has(part)).map(({ digest }) => digest)
    return extracted
  })

  #open(selection: Selection): Effect.Effect<string | undefined, NoCopy> {
    const name = nameOf(selection)
    const use = Effect.gen({ self: this }, function*() {
      const extracted = this.#used.get(name) ?? (yield* this.#extract(selection))
      if (extracted === undefined) return undefined
      extracted.at = yield* monotonicTime
      return this.#parts.folders.location(name, extracted.entry)
    })
    return Effect.suspend(() => this.#used.get(name)?.at === undefined ? this.#lock(name, use) : use)
  }

  readonly open = (bundle: string): Effect.Effect<string | undefined, NoCopy> =>
    Effect.suspend(() => this.#parts.bundles.hasIndex(bundle) ? this.#open({ bundle }) : Effect.undefined)

  readonly hasLarge = (bundle: string): boolean => (this.#used.get(bundle)?.files ?? 0) > manyFiles

  readonly openDirectory = (bundle: string, directory: string): Effect.Effect<string, NoCopy> =>
    Effect.filterOrFail(
      this.#open({ bundle, directory }),
      (location) => location !== undefined,
      () => new NoCopy({ detail: "the function has no files" })
    )

  readonly #repair = Effect.fnUntraced({ self: this }, function*(this: ExtractedAssets, selection: Selection) {
    const { folders } = this.#parts
    const name = nameOf(selection)
    const index = this.#used.has(name) ? yield* this.#index(selection) : undefined
    if (index === undefined || (yield* folders.isWhole(name, index, this.#read))) return false
    yield* Effect.logWarning("function assets were modified on disk; extracting them again").pipe(
      Effect.annotateLogs({ folder: folders.location(name, "") })
    )
    // Other directories may have links to the modified file.
    for (const extracted of this.#used.values()) extracted.shared = []
    yield* this.#remove(name)
    return true
  })

  readonly repair = (bundle: string): Effect.Effect<boolean, NoCopy> =>
    Effect.suspend(() =>
      Effect.forEach(
        [...this.#used].filter(([, { selection }]) => selection.bundle === bundle),
        ([name, { selection }]) => this.#lock(name, this.#repair(selection))
      )
    ).pipe(Effect.map((results) => results.includes(true)))

  #remove(name: string): Effect.Effect<void> {
    this.#used.delete(name)
    return this.#parts.folders.remove(name)
  }

  /** Removes directories that were last used before `since` and have no running instance. */
  #clear(since: number, { keepsLive }: { readonly keepsLive: boolean }): Effect.Effect<void> {
    return Effect.gen({ self: this }, function*() {
      const isIdle = (bundle: string) => (this.#used.get(bundle)?.at ?? Infinity) < since
      const idle = new Set(this.#used.keys().filter(isIdle))
      if (idle.size === 0) return
      const { cluster, recordStore, peers } = this.#parts
      const { bootId } = yield* peers.view
      const running = new Set(
        (yield* cluster.routesOf)
          .filter(({ nodes }) => nodes.some((node) => node.bootId === bootId)).map(({ version }) => version)
      )
      for (const record of [...CatalogState.visibleIn(recordStore.state)].flat()) {
        const live = keepsLive ? CatalogState.targets(record)[Manifest.live] : undefined
        for (const { manifest: { bundle, version } } of record.versions) {
          const isKept = version === live && this.hasLarge(bundle)
          if (isKept || running.has(version)) idle.delete(bundle)
        }
      }
      for (const bundle of idle) {
        // The caller may hold a lock, so waiting for another one could deadlock.
        const remove = Effect.suspend(() => isIdle(bundle) ? this.#remove(bundle) : Effect.void)
        yield* this.#lockOf(bundle).withPermitsIfAvailable(1)(Effect.uninterruptible(remove))
      }
    })
  }

  readonly sweep: Effect.Effect<void> = Effect.flatMap(
    monotonicTime,
    (now) => this.#clear(now - idleMs, { keepsLive: true })
  )
}
