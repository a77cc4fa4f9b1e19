import { assert, describe, it } from "@effect/vitest"
import { compression } from "../../../src/library/member/NodeTransport.ts"
import type { Message } from "../../../src/library/swim/Message.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as Codec from "../../../src/library/wire/Codec.ts"
import * as Compression from "../../../src/library/wire/Compression.ts"
import * as StreamFrame from "../../../src/library/wire/StreamFrame.ts"
import { fleet } from "../membership/LargeJoin.ts"

const framing = StreamFrame.make(Codec.binary, compression)
const states = fleet(60).map((member): Message => ({ ...member, _tag: "State", age: 0 }))

describe("Compressed frames", () => {
  it("round-trip, however well they compress", () => {
    for (const messages of [states, Array.from({ length: 5000 }, (): Message => ({ _tag: "Who" }))]) {
      const out: Array<Message> = []
      assert.isUndefined(framing.decoder().push(framing.encode(messages, true), out))
      assert.deepStrictEqual(out, messages)
    }
  })

  it("are rejected if they expand beyond the ratio or the frame limit", () => {
    const random = Prng.make(1)
    const tooLong = Uint8Array.from({ length: StreamFrame.maxFrame + 1 }, () => Prng.below(random, 2))
    for (const plain of [new Uint8Array(100_000), tooLong]) {
      const frame = Uint8Array.from([0, 0, 0, 0, 2, ...compression.compress(plain)])
      new DataView(frame.buffer).setUint32(0, frame.length - 4)
      assert.strictEqual(framing.decoder().push(frame, []), "malformed-compression")
    }
  })

  it("count toward the stream limit at their decompressed size", () => {
    const decoder = StreamFrame.make(Codec.binary, compression, framing.encode(states).length).decoder()
    const frame = framing.encode(states, true)
    assert.deepStrictEqual([decoder.push(frame, []), decoder.push(frame, [])], [undefined, "stream-too-large"])
  })

  it("never throw when corrupted", () => {
    const frame = framing.encode(states, true)
    for (let seed = 1; seed <= 50; seed++) {
      const random = Prng.make(seed)
      const corrupt = frame.with(Prng.below(random, frame.length), Prng.below(random, 256))
      assert.doesNotThrow(() => framing.decoder().push(corrupt, []), Error, undefined, `seed ${seed}`)
    }
  })
})

it("does not expand a message beyond 16 KiB", () => {
  const packed = (size: number) => Uint8Array.of(0xff, 0x53, 0x5a, ...compression.compress(new Uint8Array(size)))
  assert.lengthOf(Compression.unpack(compression, packed(16_384)), 16_384)
  assert.deepStrictEqual(Compression.unpack(compression, packed(16_385)), packed(16_385))
})
