import { assert, it } from "@effect/vitest"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { createCipheriv } from "node:crypto"
import * as Volume from "../../../src/platform/functions/protocol/Volume.ts"
import * as Snapshots from "../../../src/platform/volumes/Snapshots.ts"

const pageBytes = 4096

/** Returns incompressible bytes that are the same in every run. */
const noise = (length: number) =>
  createCipheriv("aes-128-ctr", Buffer.alloc(16), Buffer.alloc(16)).update(Buffer.alloc(length))

const makeStore = () => {
  const stored = new Map<string, Uint8Array>()
  const blobs = {
    put: (digest: string, bytes: Uint8Array) => Effect.sync(() => void stored.set(digest, new Uint8Array(bytes))),
    has: (digest: string) => Effect.sync(() => stored.has(digest)),
    read: (digest: string) => Effect.sync(() => stored.get(digest) ?? assert.fail(`no blob ${digest}`))
  }
  const take = Effect.fnUntraced(function*(file: Uint8Array, base?: string) {
    const items: Array<Volume.Item> = [{ path: "data/app.db", kind: "file", mode: 0o644, mtimeMs: 0 }]
    for (let at = 0; at < file.length; at += Volume.chunkBytes) items.push(file.subarray(at, at + Volume.chunkBytes))
    const entries = base === undefined ? [] : yield* Stream.runCollect(Snapshots.entries(blobs.read, base))
    const chunks = new Map(entries.map(({ chunks, path }) => [path, chunks]))
    return (yield* Snapshots.write(blobs, Stream.fromIterable(items), { ...blobs, chunks })).index
  })
  const restore = (index: string) =>
    Effect.map(
      Stream.runCollect(Snapshots.items(blobs.read, index)),
      (items) => Buffer.concat(items.filter((item) => item instanceof Uint8Array))
    )
  return { take, restore, size: () => stored.values().reduce((sum, { length }) => sum + length, 0) }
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
