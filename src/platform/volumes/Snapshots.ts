/** Stores a tree of files as blobs, so that a snapshot costs about as much as the changes since the previous one.
 *
 * The index lists pages, and a page lists entries. A file is a list of chunks. A chunk that differs from the previous
 * snapshot's in only a few blocks, as a database's do, is stored as a patch. */
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { hash } from "../../library/swim/TextHash.ts"
import * as Bytes from "../../library/wire/Bytes.ts"
import * as Manifest from "../functions/Manifest.ts"
import type * as Volume from "../functions/protocol/Volume.ts"
import { failed, type VolumeError } from "./VolumeRpc.ts"
import type { Blobs } from "./Volumes.ts"

const blockBytes = 4096
const maxPatches = 32
const readAhead = 8
/** A page ends after one path in this many, chosen by its hash, so that adding a file changes only one page. */
const pageEntries = 128
const maxPageChunks = 16_384

/** The digest of the content, followed by the digests of its base and patches unless it is stored whole. */
const Chunk = Schema.NonEmptyArray(Manifest.Digest)
type Chunk = typeof Chunk.Type

const Entry = Schema.Struct({
  path: Schema.String.check(
    Schema.makeFilter((path: string) => path.split("/").every((name) => /^(?!\.\.?$)[^\0]+$/.test(name)))
  ),
  kind: Schema.Literals(["file", "directory", "link"]),
  mode: Schema.Int,
  mtimeMs: Schema.Finite,
  target: Schema.optionalKey(Schema.String),
  size: Schema.Int,
  chunks: Schema.Array(Chunk)
})
export type Entry = typeof Entry.Type

const Page = Schema.fromJsonString(Schema.Array(Entry))
const Index = Schema.fromJsonString(Schema.Struct({ pages: Schema.Array(Manifest.Digest) }))

type Read = Blobs["read"]

const digestOf = (bytes: Uint8Array): Effect.Effect<string, never, Digest.Digest> =>
  Digest.Digest.use(({ digestHex }) => digestHex(Digest.sha256, bytes))

const readJson = <A>(read: Read, schema: Schema.Codec<A, string>, digest: string): Effect.Effect<A, VolumeError> =>
  Effect.flatMap(read(digest), (bytes) =>
    Effect.mapError(
      Schema.decodeEffect(schema)(new TextDecoder().decode(bytes)),
      () => failed("the snapshot's index is malformed")
    ))

const layersOf = (chunk: Chunk): ReadonlyArray<string> => chunk.length === 1 ? chunk : chunk.slice(1)

export const entries = (read: Read, index: string): Stream.Stream<Entry, VolumeError> =>
  Stream.fromIterableEffect(Effect.map(readJson(read, Index, index), ({ pages }) => pages)).pipe(
    Stream.flatMap((page) => Stream.fromIterableEffect(readJson(read, Page, page)))
  )

/** Lists a snapshot's blobs, and adds them to `seen`. It skips those that are in there already. */
export const blobsOf = (read: Read, index: string, seen: Set<string>): Stream.Stream<string, VolumeError> => {
  const unseen = (digests: ReadonlyArray<string>) => digests.filter((digest) => !seen.has(digest) && seen.add(digest))
  const expand = (digest: string, below: Stream.Stream<string, VolumeError>) =>
    Stream.suspend(() => unseen([digest]).length === 0 ? Stream.empty : Stream.concat(Stream.succeed(digest), below))
  const chunksIn = (page: string) =>
    Effect.map(readJson(read, Page, page), (all) => unseen(all.flatMap(({ chunks }) => chunks.flatMap(layersOf))))
  return expand(
    index,
    Stream.fromIterableEffect(Effect.map(readJson(read, Index, index), ({ pages }) => pages)).pipe(
      Stream.flatMap((page) => expand(page, Stream.fromIterableEffect(chunksIn(page))))
    )
  )
}

/** A patch is a series of blocks, each after one byte that holds its position. */
const diff = (before: Uint8Array, after: Uint8Array): Uint8Array => {
  const parts: Array<Uint8Array> = []
  for (let at = 0; at < after.length; at += blockBytes) {
    const block = after.subarray(at, at + blockBytes)
    if (!Bytes.equals(block, before.subarray(at, at + blockBytes))) parts.push(Uint8Array.of(at / blockBytes), block)
  }
  return Bytes.concat(parts)
}

const patch = ([base = new Uint8Array(0), ...patches]: ReadonlyArray<Uint8Array>): Uint8Array => {
  const content = patches.length === 0 ? base : new Uint8Array(base)
  for (const blocks of patches) {
    for (let at = 0; at < blocks.length; at += 1 + blockBytes) {
      const to = (blocks[at] ?? 0) * blockBytes
      content.subarray(to).set(blocks.subarray(at + 1, at + 1 + Math.min(blockBytes, Math.max(0, content.length - to))))
    }
  }
  return content
}

/** Streams a file's content, and verifies it. */
export const contentOf = (read: Read, { chunks, path }: Entry): Stream.Stream<Uint8Array, VolumeError, Digest.Digest> =>
  Stream.mapEffect(
    Stream.fromIterable(chunks),
    Effect.fnUntraced(function*(chunk) {
      const content = patch(yield* Effect.forEach(layersOf(chunk), read))
      if (chunk.length === 1 || chunk[0] === (yield* digestOf(content))) return content
      return yield* failed(`the snapshot of ${path} does not match its checksum`)
    }),
    { concurrency: readAhead }
  )

export const items = (read: Read, index: string): Stream.Stream<Volume.Item, VolumeError, Digest.Digest> =>
  Stream.flatMap(entries(read, index), (entry) => Stream.concat(Stream.succeed(entry), contentOf(read, entry)))

/** The chunks of an earlier snapshot by path, and the place where they are stored. */
interface Base<E> extends Omit<Blobs<E>, "put"> {
  readonly chunks: ReadonlyMap<string, Entry["chunks"]>
}

const storeChunk = Effect.fnUntraced(function*<E>(
  blobs: Pick<Blobs<E>, "put">,
  content: Uint8Array,
  { base, before }: { readonly base: Base<E> | undefined; readonly before: Chunk | undefined }
) {
  const digest = yield* digestOf(content)
  const layers = before === undefined ? [] : layersOf(before)
  if (base !== undefined && before !== undefined && (yield* Effect.forEach(layers, base.has)).every(Boolean)) {
    if (before[0] === digest) return before
    const stored = layers.length > maxPatches ? [] : yield* Effect.forEach(layers, base.read)
    const blocks = stored[0]?.length === content.length ? diff(patch(stored), content) : content
    if (stored.slice(1).reduce((sum, { length }) => sum + length, blocks.length) <= content.length / 2) {
      const added = yield* digestOf(blocks)
      yield* blobs.put(added, blocks)
      return [digest, ...layers, added] satisfies Chunk
    }
  }
  yield* blobs.put(digest, content)
  return [digest] satisfies Chunk
})

/** Stores a tree, and returns its index and its size. */
export const write = Effect.fnUntraced(function*<E, E2, R>(
  blobs: Pick<Blobs<E>, "put">,
  tree: Stream.Stream<Volume.Item, E2, R>,
  base?: Base<E>
) {
  const putJson = Effect.fnUntraced(function*<A>(schema: Schema.Codec<A, string>, value: A) {
    const bytes = new TextEncoder().encode(Result.getOrThrow(Schema.encodeResult(schema)(value)))
    const digest = yield* digestOf(bytes)
    return yield* Effect.as(blobs.put(digest, bytes), digest)
  })
  const pages: Array<string> = []
  const page: Array<Volume.Header & { size: number; readonly chunks: Array<Chunk> }> = []
  let [bytes, chunks] = [0, 0]
  const endPage = Effect.suspend(() => Effect.map(putJson(Page, page.splice(0)), (digest) => pages.push(digest)))
  yield* Stream.runForEach(
    tree,
    Effect.fnUntraced(function*(item) {
      const last = page.at(-1)
      if (!(item instanceof Uint8Array)) {
        if (last !== undefined && (hash(last.path) % pageEntries === 0 || chunks > maxPageChunks)) {
          chunks = 0
          yield* endPage
        }
        page.push({ ...item, size: 0, chunks: [] })
      } else if (last !== undefined) {
        const before = base?.chunks.get(last.path)?.[last.chunks.length]
        last.chunks.push(yield* storeChunk(blobs, item, { base, before }))
        last.size += item.length
        bytes += item.length
        chunks++
      }
    })
  )
  yield* endPage
  return { index: yield* putJson(Index, { pages }), bytes }
})
