import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as FrameParser from "../../../src/library/peers/FrameParser.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as Mutation from "../../simulation/fuzz/Mutation.ts"

const parser = Effect.map(RpcSerialization.RpcSerialization, (serialization) => serialization.makeUnsafe()).pipe(
  Effect.provide(FrameParser.layer)
)

/** `size` controls whether the length prefix fits in one byte. */
const request = (id: number, size: number) => (
  { _tag: "Request", id, tag: "Other", payload: new Uint8Array(size).fill(1), headers: [] }
)

describe("FrameParser", () => {
  it.effect("decodes frames in order and knows where they end, however the stream is split", () =>
    Effect.gen(function*() {
      const random = Prng.make(1)
      for (let round = 0; round < 300; round++) {
        const messages = Array.from(
          { length: 1 + Prng.below(random, 8) },
          (_, id) => request(id, Prng.below(random, 2) === 0 ? 3 : Prng.below(random, 1000))
        )
        const writer = yield* parser
        const frames = messages.map((message) => {
          const bytes = writer.encode(message)
          assert.instanceOf(bytes, Uint8Array)
          return Buffer.from(bytes)
        })
        const ends = frames.map((_, at) => Buffer.concat(frames.slice(0, at + 1)).length)

        const reader: FrameParser.Parser = yield* parser
        const read: Array<unknown> = []
        let offset = 0
        for (const chunk of Mutation.chunks(random, Buffer.concat(frames))) {
          read.push(...reader.decode(chunk))
          offset += chunk.length
          assert.strictEqual(reader.isBetween?.(), offset === 0 || ends.includes(offset))
        }
        assert.deepStrictEqual(read, messages)
      }
    }))

  it.effect("rejects malformed frames", () =>
    Effect.gen(function*() {
      for (const junk of [new Uint8Array(20).fill(0xff), Uint8Array.of(7, 2, 0, 0, 0, 0, 0, 0)]) {
        const reader = yield* parser
        assert.throws(() => reader.decode(junk))
      }
    }))
})
