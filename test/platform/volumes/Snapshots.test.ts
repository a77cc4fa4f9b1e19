import { assert, it } from "@effect/vitest"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { createCipheriv, hash } from "node:crypto"
import * as Volume from "../../../src/contract/protocol/Volume.ts"
import * as Snapshots from "../../../src/platform/volumes/Snapshots.ts"
import * as SnapshotWriter from "../../../src/platform/volumes/SnapshotWriter.ts"

const pageBytes = 4096

/** Returns incompressible bytes that are the same in every run. */
const noise = (length: number) =>
  createCipheriv("aes-128-ctr", Buffer.alloc(16), Buffer.alloc(16)).update(Buffer.alloc(length))

const makeStore = (isCompact = true) => {
  const stored = new Map<string, Uint8Array>()
  const blobs = {
    put: (digest: string, bytes: Uint8Array) => Effect.sync(() => void stored.set(digest, new Uint8Array(bytes))),
    has: (digest: string) => stored.has(digest),
    read: (digest: string) => Effect.sync(() => stored.get(digest) ?? assert.fail(`no blob ${digest}`))
  }
  const take = Effect.fnUntraced(function*(file: Uint8Array, base?: string) {
    const items: Array<Volume.Item> = [{ path: "data/app.db", kind: "file", mode: 0o644, mtimeMs: 0 }]
    for (let at = 0; at < file.length; at += Volume.chunkBytes) items.push(file.subarray(at, at + Volume.chunkBytes))
    const options = { base: base === undefined ? undefined : { index: base, bytes: 0 }, isCompact }
    return (yield* SnapshotWriter.write(blobs, Stream.fromIterable(items), options)).index
  })
  const restore = (index: string) =>
    Effect.map(
      Stream.runCollect(Snapshots.changes(blobs.read, { index })),
      (items) => Buffer.concat(items.filter((item) => item instanceof Uint8Array))
    )
  return { blobs, take, restore, size: () => stored.values().reduce((sum, { length }) => sum + length, 0) }
}

it.effect("stores little more than the changed pages of a database, wherever they are", () =>
  Effect.gen(function*() {
    const { restore, size, take } = makeStore()
    const file = noise(32 * Volume.chunkBytes + 100)
    const [original, first] = [Buffer.from(file), yield* take(file)]
    const before = size()
    for (let at = 0; at < 32 * Volume.chunkBytes; at += Volume.chunkBytes) {
      file.fill(at / Volume.chunkBytes, at, at + pageBytes)
    }
    const second = yield* take(file, first)
    assert.isBelow(size() - before, 1.2 * 32 * pageBytes)
    assert.isTrue(file.equals(yield* restore(second)))
    assert.isTrue(original.equals(yield* restore(first)))
  }).pipe(Effect.provide(Digest.layerWebCrypto)))

it.effect("restores a file after many patches, and after it shrinks and grows", () =>
  Effect.gen(function*() {
    const { restore, take } = makeStore()
    const file = noise(Volume.chunkBytes + 5000)
    let index: string | undefined
    for (let round = 0; round < 40; round++) {
      file[round * 7919 % file.length] = round
      const content = round % 15 === 14 ? file.subarray(0, 9000) : file
      index = yield* take(content, index)
      assert.isTrue(content.equals(yield* restore(index)), `round ${round}`)
    }
  }).pipe(Effect.provide(Digest.layerWebCrypto)))

it("knows the digest of a chunk of zeros", () => {
  assert.strictEqual(Volume.zerosDigest, hash("sha256", Buffer.alloc(Volume.chunkBytes)))
})

const smallFiles = (count: number, text: string) =>
  Array.from({ length: count }, (_, at) => `data/${String(at).padStart(4, "0")}`).flatMap((path) => [
    { path, kind: "file", mode: 0o600, mtimeMs: 0 } as const,
    Buffer.from(`${text} ${path}`)
  ])

it.effect.each([true, false])(
  "packs small files only in a compact snapshot (%s)",
  (isCompact) =>
    Effect.gen(function*() {
      const { blobs, restore } = makeStore()
      const files = smallFiles(500, "first")
      const { index } = yield* SnapshotWriter.write(blobs, Stream.fromIterable(files), { isCompact })
      const { length } = yield* Stream.runCollect(Snapshots.blobsOf(blobs.read, index, new Set()))
      assert.strictEqual(length < 25, isCompact)
      assert.deepStrictEqual(yield* restore(index), Buffer.concat(files.filter((_) => _ instanceof Uint8Array)))
    }).pipe(Effect.provide(Digest.layerWebCrypto))
)

it.effect("lets go of a pack once most of its files are gone", () =>
  Effect.gen(function*() {
    const { blobs } = makeStore()
    const files = smallFiles(10, "secret")
    const base = yield* SnapshotWriter.write(blobs, Stream.fromIterable(files), { isCompact: true })
    const removals = files.slice(2).flatMap((_) => "path" in _ ? { path: _.path, kind: "removed" as const } : [])
    const { index } = yield* SnapshotWriter.write(blobs, Stream.fromIterable(removals), { base, isCompact: true })
    const all = yield* Stream.runCollect(Stream.mapEffect(Snapshots.blobsOf(blobs.read, index, new Set()), blobs.read))
    assert.deepStrictEqual(String(Buffer.concat(all)).match(/secret data.\d+/g), ["secret data/0000"])
  }).pipe(Effect.provide(Digest.layerWebCrypto)))

it.effect("spreads the chunks of a large file over several pages", () =>
  Effect.gen(function*() {
    const { blobs } = makeStore()
    const header = { path: "data/large", kind: "file", mode: 0o600, mtimeMs: 0 } as const
    const content = [...Array<"zeros">(2500).fill("zeros"), Uint8Array.of(1)]
    const { index } = yield* SnapshotWriter.write(blobs, Stream.fromIterable([header, ...content]), { isCompact: true })
    const [entry, ...rest] = yield* Stream.runCollect(Snapshots.changes(blobs.read, { index }))
    assert.include(entry, { ...header, size: 2500 * Volume.chunkBytes + 1 })
    assert.deepStrictEqual(rest, content)
    assert.lengthOf(JSON.parse(new TextDecoder().decode(yield* blobs.read(index))).parts, 3)
  }).pipe(Effect.provide(Digest.layerWebCrypto)))
