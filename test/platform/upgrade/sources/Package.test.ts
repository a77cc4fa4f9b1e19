import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Tar from "effect/encoding/Tar"
import * as Stream from "effect/Stream"
import * as Zlib from "node:zlib"
import * as Prng from "../../../../src/library/swim/Prng.ts"
import * as Package from "../../../../src/platform/upgrade/sources/Package.ts"
import * as Mutation from "../../../simulation/fuzz/Mutation.ts"
import * as Packed from "./Packed.ts"

describe("a release archive", () => {
  it.live("is either extracted or rejected by name, however it is corrupted", () =>
    Effect.gen(function*() {
      const random = Prng.make(24)
      const whole = yield* Packed.pack(Packed.filesOf("1.1.0"))
      const plain = new Uint8Array(Zlib.gunzipSync(whole))
      let taken = 0
      for (let times = 0; times < 1000; times++) {
        const bytes = times % 2 === 0
          ? Mutation.mutate(random, [whole])
          : Zlib.gzipSync(Mutation.mutate(random, [plain]))
        const result = yield* Effect.result(Package.unpack(bytes, "new.tgz"))
        if (result._tag === "Success") {
          taken++
          assert.isTrue(result.success.files.every(({ path }) => !path.startsWith("/") && !path.includes("..")))
        } else assert.include(result.failure.message, "new.tgz")
      }
      assert.isAbove(taken, 0)
      assert.isBelow(taken, 1000)
    }))

  it.live("is rejected at the header of an oversized file", () =>
    Effect.gen(function*() {
      const header = yield* Stream.make(
        Tar.fileStream("package/big", 250e6, Stream.forever(Stream.make(new Uint8Array(65_536))))
      ).pipe(
        Stream.pipeThroughChannel(Tar.encode<never>()),
        Stream.take(1),
        Stream.runCollect
      )
      const { message } = yield* Effect.flip(Package.unpack(Zlib.gzipSync(Buffer.concat(header)), "new.tgz"))
      assert.match(message, /^new\.tgz is too large: releases are limited to 64 MB/)
    }))

  it.live("is not read to its end when it expands past the limit", () =>
    Effect.gen(function*() {
      const release = yield* Packed.pack(Packed.filesOf("1.1.0"))
      const megabyte = Zlib.gzipSync(Buffer.alloc(1024 * 1024))
      let read = 0
      const padded = function*() {
        yield release
        for (; read < 1000; read++) yield megabyte
      }
      assert.include((yield* Effect.flip(Package.versionOf(padded, "new.tgz"))).message, "is too large")
      assert.isBelow(read, 200)
    }))
})
