import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as Member from "../../../src/library/swim/Member.ts"
import type * as Message from "../../../src/library/swim/Message.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as Codec from "../../../src/library/wire/Codec.ts"
import * as StreamFrame from "../../../src/library/wire/StreamFrame.ts"
import * as Messages from "./Messages.ts"
import * as Newer from "./Newer.ts"

const frames = StreamFrame.make(Codec.binary)

const concat = (...chunks: ReadonlyArray<Uint8Array>): Uint8Array =>
  Uint8Array.from(chunks.flatMap((chunk) => Array.from(chunk)))

describe("StreamFrame", () => {
  it("round-trips messages across any chunk boundaries", () => {
    const random = Prng.make(5)
    for (let i = 0; i < 100; i++) {
      const messages = Array.from({ length: Prng.below(random, 20) }, () => Messages.make(random))
      const bytes = concat(frames.encode(messages), frames.encode([{ _tag: "SyncEnd" }]), frames.end)
      const decoder = frames.decoder()
      const out: Array<Message.Message> = []
      for (let at = 0; at < bytes.length;) {
        const end = at + 1 + Prng.below(random, 300)
        assert.isUndefined(decoder.push(bytes.subarray(at, end), out))
        at = end
      }
      assert.deepStrictEqual(out, [...messages, { _tag: "SyncEnd" }])
      assert.isTrue(decoder.ended)
    }
  })

  it("splits large batches into several frames", () => {
    const big: Message.Message = {
      _tag: "Broadcast",
      origin: Member.id("a"),
      bootId: 1,
      lane: 0,
      seq: 1,
      kind: "k",
      key: "",
      payload: new Uint8Array(60_000)
    }
    const out: Array<Message.Message> = []
    assert.isUndefined(frames.decoder().push(frames.encode(Array.from({ length: 20 }, () => big)), out))
    assert.strictEqual(out.length, 20)
  })

  it.prop("never throws on arbitrary bytes", [Schema.Uint8Array], ([bytes]) => {
    frames.decoder().push(bytes, [])
  })

  it("never throws on mutated streams and stays failed after an error", () => {
    const random = Prng.make(6)
    for (let i = 0; i < 3000; i++) {
      const decoder = frames.decoder()
      const broken = decoder.push(Messages.mutate(random, frames.encode([Messages.make(random)])), [])
      if (broken !== undefined) assert.strictEqual(decoder.push(frames.encode([{ _tag: "Who" }]), []), broken)
    }
  })

  it("rejects an oversized frame before buffering it", () => {
    const decoder = frames.decoder()
    assert.strictEqual(decoder.push(new Uint8Array([0xff, 0xff, 0xff, 0xff]), []), "frame-too-large")
    assert.strictEqual(frames.decoder().push(new Uint8Array([0, 0, 0, 0]), []), "frame-too-large")
    assert.strictEqual(frames.decoder().push(new Uint8Array([0, 0, 0, 1, 7]), []), "unknown-frame")
  })

  it("skips and reports a message type from a newer release", () => {
    for (const [codec, newer] of Newer.codecs) {
      const messages: ReadonlyArray<Message.Message> = [{ _tag: "Who" }, { _tag: "SyncEnd" }]
      const both = StreamFrame.make({ ...codec, encode: newer })
      const [first, last] = messages.map((message) => both.encode([message]))
      const bytes = concat(first ?? new Uint8Array(0), Newer.frame(newer(Newer.message)), last ?? new Uint8Array(0))
      const out: Array<Message.Message> = []
      const skipped: Array<string> = []
      const decoder = StreamFrame.make(codec).decoder((reason) => skipped.push(reason))
      assert.isUndefined(decoder.push(bytes, out))
      assert.deepStrictEqual(out, messages, codec.name)
      assert.deepStrictEqual(skipped, ["malformed-message"])
    }
  })

  it("rejects frames after the end marker", () => {
    const decoder = frames.decoder()
    assert.strictEqual(decoder.push(concat(frames.end, frames.encode([])), []), "frame-after-end")
  })
})
