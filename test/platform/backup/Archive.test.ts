import { assert, describe, it } from "@effect/vitest"
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Tar from "effect/encoding/Tar"
import * as Option from "effect/Option"
import * as Random from "effect/Random"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import { hash } from "node:crypto"
import * as AssetIndex from "../../../src/contract/AssetIndex.ts"
import * as Manifest from "../../../src/contract/Manifest.ts"
import type { SavedFunction } from "../../../src/platform/api/BackupSchemas.ts"
import * as Archive from "../../../src/platform/backup/Archive.ts"

const sha = (content: string | Uint8Array): string => hash("sha256", content)
const name = Manifest.FunctionName.make("site")
const part = new TextEncoder().encode("asset ".repeat(80))
const code = new TextEncoder().encode("export default () => 1")
const index = AssetIndex.encode({
  entry: "index.js",
  parts: [{ digest: sha(part), size: part.length }],
  files: [{ path: "index.js", slices: [[0, 0, part.length]] }]
})

const saved: SavedFunction = {
  function: {
    name,
    versions: [index, code, code].map((bundle, i) => ({
      name,
      version: sha(`v${i}`),
      bundle: sha(bundle),
      size: bundle.length,
      limits: Manifest.defaults,
      env: { TOKEN: `sécret\n${i}` },
      createdAt: i
    })),
    aliases: [{ alias: "live", history: [{ version: sha("v0"), at: 1 }] }]
  }
}

const write = (blobs: ReadonlyArray<Uint8Array> = [part, code, index]) =>
  Stream.mkUint8Array(Archive.write({
    createdAt: DateTime.makeUnsafe(0),
    functions: [saved],
    load: (digest) => Effect.succeed(Option.fromUndefinedOr(blobs.find((blob) => sha(blob) === digest)))
  }))

/** Reads everything after the header. */
const read = (bytes: Uint8Array) => Stream.runCollect(Stream.drop(Archive.read(Stream.succeed(bytes)), 1))
const reasonFor = (bytes: Uint8Array) => Effect.map(Effect.flip(read(bytes)), ({ reason }) => reason)

describe("Archive", () => {
  it.effect("round-trips a function, with each blob once and assets before their bundle", () =>
    Effect.gen(function*() {
      const events = yield* read(yield* write())
      const blobs = events.flatMap((event) => event._tag === "Blob" ? [sha(event.blob.bytes)] : [])
      assert.deepStrictEqual(blobs, [part, index, code].map(sha))
      assert.deepStrictEqual(events.at(-1), { _tag: "End", saved, missing: [] })
    }))

  it.effect.each([
    { size: 2 ** 20, isLost: false, copies: 1, missing: [] },
    { size: 2 ** 20, isLost: true, copies: 0, missing: [sha("v0")] },
    { size: 100, isLost: false, copies: 1, missing: [] }
  ])(
    "stores $copies copies of a part of $size bytes that ten functions have",
    ({ copies, isLost, missing, size }) =>
      Effect.gen(function*() {
        const large = new Uint8Array(size)
        const digest = sha(large)
        const bundle = AssetIndex.encode({
          entry: "a",
          parts: [{ digest, size }],
          files: [{ path: "a", slices: [[0, 0, size]] }]
        })
        const functions = Array.from({ length: 10 }, (_, at): SavedFunction => {
          const name = Manifest.FunctionName.make(`w${at}`)
          const changes = { name, bundle: sha(bundle), options: { runtime: "process" } } as const
          return {
            function: {
              ...saved.function,
              name,
              versions: saved.function.versions.slice(0, 1).map((each) => ({ ...each, ...changes }))
            }
          }
        })
        const load = (wanted: string) =>
          wanted === digest && isLost ? Effect.succeedNone : Effect.succeedSome(wanted === digest ? large : bundle)

        const events = yield* Stream.runCollect(
          Archive.read(Archive.write({ createdAt: DateTime.makeUnsafe(0), functions, load }))
        )
        assert.lengthOf(events.filter((event) => event._tag === "Blob" && event.blob.kind === "files"), copies)
        assert.deepInclude(events.at(-1), { missing, ...copies === 1 && { shared: [digest] } })
      })
  )

  it.effect("reports the versions that lack code or assets", () =>
    Effect.gen(function*() {
      assert.deepInclude((yield* read(yield* write([code, index]))).at(-1), { missing: [sha("v0")] })
      assert.deepInclude((yield* read(yield* write([part, index]))).at(-1), { missing: [sha("v1"), sha("v2")] })
    }))

  it.effect("detects truncation inside and between entries, and a removed entry", () =>
    Effect.gen(function*() {
      const bytes = Buffer.from(yield* write())
      const end = bytes.indexOf("end.json")
      for (let length = 512; length <= end + 512; length += 128) {
        assert.strictEqual(yield* reasonFor(bytes.subarray(0, length)), "truncated", `at ${length}`)
      }
      assert.strictEqual(
        yield* reasonFor(Buffer.concat([bytes.subarray(0, end - 1024), bytes.subarray(end)])),
        "corrupt"
      )
    }))

  it.effect("never returns altered content after a bit flip", () =>
    Effect.gen(function*() {
      const bytes = yield* write()
      const expected = yield* read(bytes)
      for (let run = 0; run < 300; run++) {
        const at = yield* Random.nextIntBetween(0, bytes.length - 1)
        const result = yield* Effect.result(read(bytes.with(at, (bytes[at] ?? 0) ^ (1 << run % 8))))
        if (Result.isSuccess(result)) assert.deepStrictEqual(result.success, expected, `at ${at}`)
        else assert.notInclude(result.failure.message, "cret")
      }
    }).pipe(Random.withSeed(1)))

  it.effect("tells a newer format from a file that is not a backup", () =>
    Effect.gen(function*() {
      const bytes = Buffer.from(yield* write())
      bytes.write(`"format":5`, bytes.indexOf(`"format":4`))
      assert.strictEqual(yield* reasonFor(bytes), "newer-format")
      for (const other of [new Uint8Array(0), code, Buffer.alloc(4096, "x"), bytes.subarray(1024)]) {
        assert.strictEqual(yield* reasonFor(other), "not-a-backup")
      }
    }))

  it.effect("rejects an oversized entry without reading it", () =>
    Effect.gen(function*() {
      let chunks = 0
      const body = Stream.forever(Stream.sync(() => new Uint8Array(65_536).fill(chunks++)))
      const input = Stream.pipeThroughChannel(
        Stream.succeed(Tar.fileStream("shoal-backup.json", 2 ** 28, body)),
        Tar.encode()
      )
      assert.include((yield* Effect.flip(Stream.runDrain(Archive.read(input)))).message, "exceeds")
      assert.isBelow(chunks, 4)
    }))
})
