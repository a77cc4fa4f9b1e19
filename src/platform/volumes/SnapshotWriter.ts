/** Stores a tree of files as a snapshot, at a cost that follows the changes since the previous one. See `Snapshots` for
 * the format. It holds one page in memory at a time. */
import type * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import type { Mutable } from "effect/Types"
import * as Volume from "../../contract/protocol/Volume.ts"
import { hash } from "../../library/swim/TextHash.ts"
import * as Bytes from "../../library/wire/Bytes.ts"
import * as Snapshots from "./Snapshots.ts"
import { failed } from "./VolumeRpc.ts"
import type { Blobs } from "./Volumes.ts"

const maxPatches = 32
/** A page ends after one path in this many, chosen by its hash, so that adding a file changes only one page. */
const pageEntries = 128
const maxPageChunks = 1024
const maxPackedBytes = 32 * 1024
const packBytes = 1024 * 1024
const concurrentPuts = 8

export interface Written {
  readonly index: string
  readonly bytes: number
}

export interface Options {
  /** The snapshot that the changes apply to. Its entries, and the changes, must be in the order of a walk. */
  readonly base?: Written | undefined
  /** Whether the snapshot may pack small files, and continue an entry on another page. */
  readonly isCompact: boolean
}

type Draft = Mutable<Snapshots.Entry> & { chunks: Array<Snapshots.Chunk> }

/** Collects entries into pages, and small files into packs. A pack serves one page. */
const makePages = <E>(put: Blobs<E>["put"], read: Blobs["read"], isCompact: boolean) => {
  const queued: Array<readonly [string, Uint8Array]> = []
  const unpacked: Array<readonly [Draft, Uint8Array]> = []
  const pages = new Array<string>()
  const page = new Array<Draft>()
  const { readPacked } = Snapshots.makeReader(read)
  const size = { total: 0, unpacked: 0, chunks: 0 }
  let needsV4 = false
  const flush = Effect.suspend(() =>
    Effect.forEach(queued.splice(0), ([digest, bytes]) => put(digest, bytes), { concurrency: concurrentPuts })
  )
  const store = Effect.fnUntraced(function*(bytes: Uint8Array, known?: string) {
    const digest = known ?? (yield* Snapshots.digestOf(bytes))
    if (queued.push([digest, bytes]) >= concurrentPuts) yield* flush
    return digest
  })
  const storeJson = <A>(schema: Schema.Codec<A, string>, value: A) =>
    store(new TextEncoder().encode(Result.getOrThrow(Schema.encodeResult(schema)(value))))
  const endPack = Effect.gen(function*() {
    if (unpacked.length === 0) return
    const digest = yield* store(Bytes.concat(unpacked.map(([, content]) => content)))
    let offset = 0
    for (const [entry, { length }] of unpacked.splice(0)) {
      entry.pack = [digest, offset, size.unpacked]
      offset += length
    }
    size.unpacked = 0
  })
  const pack = (entry: Draft, content: Uint8Array) => {
    // The content may be a view of a much larger buffer.
    unpacked.push([entry, new Uint8Array(content)])
    return (size.unpacked += content.length) < packBytes ? Effect.void : endPack
  }
  const endPage = Effect.gen(function*() {
    // Files move out of a pack that is mostly obsolete, so that it can be deleted.
    for (const sharing of Map.groupBy(page, (entry) => entry.pack?.[0]).values()) {
      const used = sharing.reduce((sum, entry) => sum + entry.size, 0)
      for (const entry of sharing) {
        if (entry.pack !== undefined && 2 * used < entry.pack[2]) {
          yield* pack(entry, yield* readPacked(entry, entry.pack))
        }
      }
    }
    yield* endPack
    needsV4 ||= page.some(({ continues, pack }) => (continues ?? pack) !== undefined)
    size.chunks = 0
    if (page.length > 0) pages.push(yield* storeJson(Snapshots.Page, page.splice(0)))
  })
  const add = Effect.fnUntraced(function*(entry: Snapshots.Entry, content?: Uint8Array) {
    let at = 0
    for (; isCompact && entry.chunks.length - at > maxPageChunks; at += maxPageChunks) {
      const { kind, path } = entry
      const chunks = entry.chunks.slice(at, at + maxPageChunks)
      page.push({ path, kind, mode: 0, mtimeMs: 0, size: 0, chunks, continues: true })
      yield* endPage
    }
    const last = { ...entry, chunks: entry.chunks.slice(at) }
    page.push(last)
    if (content !== undefined) yield* pack(last, content)
    size.total += entry.size
    if (hash(entry.path) % pageEntries === 0 || (size.chunks += last.chunks.length) > maxPageChunks) yield* endPage
  })
  const finish = Effect.gen(function*() {
    yield* endPage
    const index = yield* storeJson(Snapshots.Index, needsV4 ? { parts: pages } : { pages })
    yield* flush
    return { index, bytes: size.total } satisfies Written
  })
  return { add, finish, store }
}

/** Stores a chunk, as a patch if that is much smaller. */
const storeChunk = Effect.fnUntraced(function*<E>(
  { has, read }: Omit<Blobs, "put">,
  store: (bytes: Uint8Array, digest?: string) => Effect.Effect<string, E, Digest.Digest>,
  { before, content }: { readonly before: Snapshots.Chunk | undefined; readonly content: Uint8Array }
): Effect.fn.Return<Snapshots.Chunk, E, Digest.Digest> {
  const digest = yield* Snapshots.digestOf(content)
  const layers = before === undefined ? [] : Snapshots.layersOf(before)
  if (before !== undefined && layers.every(has)) {
    if (before[0] === digest) return before
    // Without the old content, the chunk is only larger.
    const stored = layers.length > maxPatches ? [] : yield* Effect.orElseSucceed(Effect.forEach(layers, read), () => [])
    const blocks = stored[0]?.length === content.length ? Snapshots.diff(Snapshots.patch(stored), content) : content
    if (stored.slice(1).reduce((sum, { length }) => sum + length, blocks.length) <= content.length / 2) {
      return [digest, ...layers, yield* store(blocks)]
    }
  }
  return [yield* store(content, digest)]
})

/** Applies changes to `base`, or to an empty tree, and stores the result. */
export const write = Effect.fnUntraced(function*<E, E2, R>(
  blobs: Pick<Blobs<E>, "put"> & Omit<Blobs, "put">,
  changes: Stream.Stream<Volume.Change, E2, R>,
  { base, isCompact }: Options
) {
  const { add, finish, store } = makePages(blobs.put, blobs.read, isCompact)
  const takeIf = yield* Snapshots.cursor(blobs.read, base?.index)
  let file: { readonly entry: Draft; readonly before: Snapshots.Entry | undefined; small?: Uint8Array } | undefined
  let isChanged = false
  let hasZeros = false
  const advance = Effect.fnUntraced(function*(path?: string) {
    if (file !== undefined) yield* add(file.entry, file.small)
    file = undefined
    for (;;) {
      const kept = yield* takeIf((_) => path === undefined || Volume.precedes(_.path, path))
      if (kept === undefined) return yield* takeIf((_) => _.path === path)
      yield* add(kept)
    }
  })
  const append = Effect.fnUntraced(function*(piece: Uint8Array | "same" | "zeros") {
    if (file === undefined || file.entry.size % Volume.chunkBytes !== 0) return yield* failed("a file is malformed")
    const { entry } = file
    const before = file.before?.chunks[entry.chunks.length]
    if (piece === "same") {
      if (before === undefined) return yield* failed(`the previous snapshot of ${entry.path} is incomplete`)
      entry.chunks.push(before)
      entry.size = Math.min(entry.size + Volume.chunkBytes, file.before?.size ?? 0)
    } else if (piece === "zeros") {
      if (!hasZeros) yield* store(new Uint8Array(Volume.chunkBytes), Volume.zerosDigest)
      hasZeros = true
      entry.chunks.push([Volume.zerosDigest])
      entry.size += Volume.chunkBytes
    } else {
      if (isCompact && (entry.size + piece.length) <= maxPackedBytes) file.small = piece
      else entry.chunks.push(yield* storeChunk(blobs, store, { before, content: piece }))
      entry.size += piece.length
    }
  })
  yield* Stream.runForEach(
    changes,
    Effect.fnUntraced(function*(change) {
      isChanged = true
      if (typeof change === "string" || change instanceof Uint8Array) return yield* append(change)
      const before = yield* advance(change.path)
      if (change.kind !== "removed") file = { entry: { ...change, size: 0, chunks: [] }, before }
    })
  )
  if (base !== undefined && !isChanged) return base
  return yield* Effect.andThen(advance(), finish)
}, Effect.scoped)

/** Stores a snapshot that consists of entries of other snapshots. */
export const combine = Effect.fnUntraced(function*<E>(
  { put, read }: Blobs,
  entries: Stream.Stream<Snapshots.Entry, E>
) {
  const { add, finish } = makePages(put, read, true)
  return yield* Effect.andThen(Stream.runForEach(entries, (entry) => add(entry)), finish)
})
