import { assert, it } from "@effect/vitest"
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Stream from "effect/Stream"
import { FunctionName } from "../../../../src/contract/Manifest.ts"
import * as Archive from "../../../../src/platform/backup/Archive.ts"
import * as Lineage from "../../../../src/platform/backup/Lineage.ts"
import * as Destination from "../../../../src/platform/backup/offsite/Destination.ts"
import * as Encryption from "../../../../src/platform/backup/offsite/Encryption.ts"
import * as Pruning from "../../../../src/platform/backup/offsite/Pruning.ts"
import * as Upload from "../../../../src/platform/backup/offsite/Upload.ts"
import * as MemoryDestination from "./MemoryDestination.ts"

const passphrase = { salt: "1".repeat(32), key: "2".repeat(64) }
const [segment, header, dayMs] = [256 * 1024, 57, 86_400_000]

const encrypt = (plain: Uint8Array) => Stream.mkUint8Array(Encryption.encrypt(Stream.succeed(plain), passphrase))
const decrypt = (pieces: ReadonlyArray<Uint8Array>, key = passphrase.key) =>
  Stream.mkUint8Array(Encryption.decrypt(Stream.fromIterable(pieces), () => Effect.succeed(key)))

it.effect.each([0, 1, segment - 1, segment, segment + 1, 2 * segment])(
  "decrypts %i bytes however they arrive, and rejects any cut or changed byte",
  (size) =>
    Effect.gen(function*() {
      const plain = Buffer.alloc(size, "plain text")
      const sealed = yield* encrypt(plain)
      const random = yield* Effect.replicateEffect(Random.nextIntBetween(0, sealed.length - 1), 8)
      for (const at of [0, 8, 30, 50, header, header + segment + 16, sealed.length - 1, ...random]) {
        if (at >= sealed.length) continue
        assert.isTrue(plain.equals(yield* decrypt([sealed.subarray(0, at), sealed.subarray(at)])))
        assert.isFalse(yield* Effect.isSuccess(decrypt([sealed.subarray(0, at)])), `cut at ${at}`)
        // The passphrase's salt is an input of `keyFor`, which this test fixes.
        if (at >= 9 && at < 25) continue
        assert.isFalse(yield* Effect.isSuccess(decrypt([sealed.with(at, ~(sealed[at] ?? 0))])), `changed at ${at}`)
      }
      assert.isFalse(yield* Effect.isSuccess(decrypt([sealed, Uint8Array.of(0)])))
      assert.include((yield* Effect.flip(decrypt([sealed], "3".repeat(64)))).message, "incorrect passphrase")
    }).pipe(Random.withSeed(size))
)

it.effect("rejects segments that have changed places", () =>
  Effect.gen(function*() {
    const sealed = yield* encrypt(Buffer.alloc(2 * segment))
    const [first, second] = [header + segment + 16, header + 2 * (segment + 16)]
    const swapped = [[0, header], [first, second], [header, first], [second]].map(([from, to]) =>
      sealed.subarray(from, to)
    )
    assert.include((yield* Effect.flip(decrypt(swapped))).message, "is corrupt")
  }))

const makeBucket = () => {
  const { destination, faults, objects } = MemoryDestination.make()
  let lineage = Lineage.empty
  let writers = 0
  const store = (day: number, { clusterId = "a".repeat(12), isDown = false, keep = 2, round = `${day}` } = {}) => {
    const volume = { name: FunctionName.make("blog"), paths: [], snapshot: null, problem: "its node is down" }
    const body = Archive.write({
      createdAt: DateTime.makeUnsafe(0),
      functions: [],
      volumes: isDown ? [[volume, Stream.empty]] : [],
      load: () => Effect.succeedNone
    })
    const stored = Pruning.storedBy(clusterId, [...objects.keys()])
    const origin = Lineage.next(lineage, stored, {
      now: day * dayMs,
      writer: undefined,
      fresh: `${++writers}`.padStart(8, "0")
    })
    lineage = Lineage.add(lineage, [origin])
    return Upload.store(destination, body, { ...origin, clusterId, keep, lineage, passphrase, round })
  }
  const days = () => Destination.backupsIn([...objects.keys()]).map(({ at, mark }) => `${at / dayMs} ${mark}`)
  const makeRoom = (keep: number) =>
    Pruning.makeRoom(destination, { clusterId: "a".repeat(12), keep, lineage, passphrase })
  return { days, faults, makeRoom, objects, store }
}

it.effect("deletes a good backup only for a newer good one of the same cluster", () =>
  Effect.gen(function*() {
    const { days, faults, objects, store } = makeBucket()
    objects.set("shoal-notes.txt", new Uint8Array(0))
    yield* store(1, { clusterId: "b".repeat(12) })
    for (const day of [2, 3, 4]) yield* store(day)
    for (const day of [5, 6]) yield* store(day, { isDown: true })
    for (const day of [6.5, 7]) yield* store(day, { isDown: true, round: "retried" })
    faults.isLossy = true
    assert.include((yield* Effect.flip(store(8))).message, "cannot verify the upload: it is truncated")
    assert.deepStrictEqual(days(), ["7 incomplete", "6 incomplete", "4 verified", "3 verified", "1 verified"])
    faults.isLossy = false
    for (const day of [9, 10]) yield* store(day)
    assert.deepStrictEqual([days(), objects.size], [["10 verified", "9 verified", "1 verified"], 7])
  }))

it.effect("orders backups as they were taken, even if one was dated in the future", () =>
  Effect.gen(function*() {
    const { objects, store } = makeBucket()
    yield* store(400)
    const names = [(yield* store(2)).name, (yield* store(3)).name]
    assert.deepStrictEqual(Destination.backupsIn([...objects.keys()]).map(({ name }) => name), names.toReversed())
  }))

it.effect.each([[5, 5], [5, 6], [6, 5]])(
  "keeps a good backup when two masters take one at once (%j)",
  (times) =>
    Effect.gen(function*() {
      const { days, store } = makeBucket()
      yield* store(1)
      yield* Effect.forEach(times, (day) => store(day, { keep: 1 }), { concurrency: 2 })
      assert.include(days(), `${Math.max(...times)} verified`)
      assert.notInclude(days(), "1 verified")
    })
)

it.effect("marks an intact backup that has lost its mark, and deletes only a damaged one", () =>
  Effect.gen(function*() {
    const { days, objects, store } = makeBucket()
    const [, cut = "", locked = ""] = (yield* Effect.forEach([1, 2, 3], (day) => store(day, { keep: 9 }))).map((_) =>
      _.name
    )
    for (const name of objects.keys()) if (!name.endsWith(".backup")) objects.delete(name)
    objects.set(cut, objects.get(cut)?.subarray(0, -1) ?? assert.fail())
    objects.set(
      locked,
      yield* Stream.mkUint8Array(Encryption.encrypt(Stream.empty, { ...passphrase, key: "3".repeat(64) }))
    )
    assert.include((yield* store(9, { keep: 1 })).warnings.join(), `${locked} has no mark`)
    assert.deepStrictEqual(days(), ["9 verified", "3 undefined", "1 verified"])
  }))

it.effect("makes room only beyond --keep, and only while the newest backup is intact", () =>
  Effect.gen(function*() {
    const { days, makeRoom, objects, store } = makeBucket()
    for (const day of [1, 2]) yield* store(day)
    const { name } = yield* store(3, { keep: 3 })
    assert.deepStrictEqual([yield* makeRoom(3), yield* makeRoom(2)], [false, true])
    objects.set(name, new Uint8Array(0))
    assert.include((yield* Effect.flip(makeRoom(1))).message, "nothing was deleted")
    assert.deepStrictEqual(days(), ["3 verified", "2 verified"])
  }))
