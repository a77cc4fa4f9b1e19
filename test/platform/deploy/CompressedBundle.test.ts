import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { gzipSync } from "node:zlib"
import { maxBundleBytes } from "../../../src/contract/Manifest.ts"
import { decompress } from "../../../src/platform/deploy/CompressedBundle.ts"

describe("CompressedBundle", () => {
  const code = Buffer.from("export default () => 1")

  it.effect("accepts a bundle with or without compression", () =>
    Effect.gen(function*() {
      for (const sent of [code, gzipSync(code)]) assert.deepStrictEqual(yield* decompress(sent), code)
    }))

  it.effect("rejects truncated and oversized data", () =>
    Effect.gen(function*() {
      assert.match((yield* Effect.flip(decompress(gzipSync(code).subarray(0, 20)))).detail, /not valid gzip/)
      assert.match((yield* Effect.flip(decompress(gzipSync(Buffer.alloc(maxBundleBytes + 1))))).detail, /exceeds/)
    }))
})
