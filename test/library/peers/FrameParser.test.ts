import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as FrameParser from "../../../src/library/peers/FrameParser.ts"
import * as LookupFrames from "../../../src/library/peers/LookupFrames.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as Mutation from "../../simulation/fuzz/Mutation.ts"
import * as CompactLookup from "./CompactLookup.ts"

const parser = Effect.map(RpcSerialization.RpcSerialization, (serialization) => serialization.makeUnsafe()).pipe(
  Effect.provide(FrameParser.layer)
)

/** A message to encode and its expected decoded form. */
type Pair = readonly [out: unknown, read: unknown]

const lookUp = (id: number): Pair => {
  const asked = { version: String(id).padStart(64, "0"), live: id * 7919 }
  const payload = new LookupFrames.RequestFrame(id, asked)
  return [CompactLookup.encode(id, asked), { _tag: "Request", id, tag: "ClusterQuery", payload, headers: [] }]
}

/** A regular Effect RPC message. `size` controls whether its length prefix fits in one byte. */
const other = (id: number, size: number): Pair => {
  const message = { _tag: "Request", id, tag: "Other", payload: new Uint8Array(size).fill(1), headers: [] }
  return [message, message]
}

describe("FrameParser", () => {
  it.effect("decodes lookup and regular frames in order, however the stream is split", () =>
    Effect.gen(function*() {
      const random = Prng.make(1)
      for (let round = 0; round < 300; round++) {
        const pairs = Array.from({ length: 1 + Prng.below(random, 8) }, (_, i) => {
          const kind = Prng.below(random, 4)
          return kind < 2 ? lookUp(i) : other(i, kind === 2 ? 3 : Prng.below(random, 1000))
        })
        const writer = yield* parser
        const stream = Buffer.concat(pairs.map(([out]) => {
          const bytes = out instanceof Uint8Array ? out : writer.encode(out)
          assert.instanceOf(bytes, Uint8Array)
          return Buffer.from(bytes)
        }))
        const reader = yield* parser
        const read = Mutation.chunks(random, stream).flatMap((chunk) => reader.decode(chunk))
        assert.deepStrictEqual(read, pairs.map(([, expected]) => expected))
      }
    }))

  it.effect("passes malformed frames to Effect's parser, which rejects them", () =>
    Effect.gen(function*() {
      const bytes = CompactLookup.encode(1, { version: "", live: 0 }).slice(0, -1)
      bytes[0] = (bytes[0] ?? 0) - 1
      const truncated = yield* parser
      assert.throws(() => truncated.decode(bytes))
      // Lookup frames always have a two-byte length, so a one-byte length is invalid.
      for (const junk of [new Uint8Array(20).fill(0xff), Uint8Array.of(7, 2, 0, 0, 0, 0, 0, 0)]) {
        const reader = yield* parser
        assert.throws(() => reader.decode(junk))
      }
    }))
})
