import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import type * as Message from "../../../src/library/swim/Message.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as Codec from "../../../src/library/wire/Codec.ts"
import * as Packet from "../../../src/library/wire/Packet.ts"
import * as Messages from "./Messages.ts"
import * as Newer from "./Newer.ts"

const packet = Packet.make(Codec.binary)

const decode = (
  bytes: Uint8Array
): { readonly messages: Array<Message.Message>; readonly refused: string | undefined } => {
  const messages: Array<Message.Message> = []
  return { messages, refused: packet.decode(bytes, messages) }
}

describe("Packet", () => {
  it("round-trips messages at exactly the predicted size", () => {
    const random = Prng.make(3)
    for (let i = 0; i < 300; i++) {
      const messages = Array.from({ length: Prng.below(random, 12) }, () => Messages.make(random))
      const bytes = packet.encode(messages)
      const counted = messages.reduce((sum, message) => sum + packet.sizeOf(message), packet.overhead)
      assert.strictEqual(bytes.length, counted)
      assert.deepStrictEqual(decode(bytes), { messages, refused: undefined })
    }
  })

  it.prop("never throws on arbitrary bytes", [Schema.Uint8Array], ([bytes]) => {
    decode(bytes)
  })

  it("never throws on mutated packets", () => {
    const random = Prng.make(4)
    for (let i = 0; i < 5000; i++) {
      const bytes = packet.encode([Messages.make(random), Messages.make(random)])
      decode(Messages.mutate(random, bytes))
      decode(bytes.subarray(0, Prng.below(random, bytes.length)))
    }
  })

  it("reports why a packet is rejected", () => {
    const bytes = packet.encode([{ _tag: "Who" }])
    const changed = (at: number, value: number): Uint8Array => {
      const copy = bytes.slice()
      copy[at] = value
      return copy
    }
    assert.strictEqual(decode(new Uint8Array(0)).refused, "not-ours")
    assert.strictEqual(decode(changed(0, 0)).refused, "not-ours")
    assert.strictEqual(decode(changed(2, 9)).refused, "unknown-version")
    assert.strictEqual(decode(changed(3, 1)).refused, "unknown-flags")
    assert.strictEqual(decode(bytes.subarray(0, bytes.length - 1)).refused, "truncated")
    assert.strictEqual(decode(changed(5, 255)).refused, "truncated")
  })

  it("reports a malformed message and keeps the rest", () => {
    const good = packet.encode([{ _tag: "Ack", seq: 7, digest: 1 }])
    const bytes = new Uint8Array([...good, 0, 2, 255, 255, ...good.subarray(packet.overhead)])
    assert.deepStrictEqual(decode(bytes), {
      messages: [{ _tag: "Ack", seq: 7, digest: 1 }, { _tag: "Ack", seq: 7, digest: 1 }],
      refused: "malformed-message"
    })
  })

  it("skips a message type from a newer release", () => {
    const messages: ReadonlyArray<Message.Message> = [{ _tag: "Ack", seq: 7, digest: 1 }, { _tag: "Who" }]
    for (const [codec, newer] of Newer.codecs) {
      const parts = [messages[0], Newer.message, messages[1]].map(newer)
      const bytes = [...packet.encode([]), ...parts.flatMap((part) => [part.length >> 8, part.length & 255, ...part])]
      const out: Array<Message.Message> = []
      assert.strictEqual(Packet.make(codec).decode(Uint8Array.from(bytes), out), "malformed-message")
      assert.deepStrictEqual(out, messages, codec.name)
    }
  })

  it("limits the number of skipped messages", () => {
    const who = packet.encode([{ _tag: "Who" }]).subarray(packet.overhead)
    const junk = (count: number) => Array.from({ length: count }, () => [0, 1, 255]).flat()
    const after = (count: number) =>
      decode(Uint8Array.from([...packet.encode([]), ...junk(count), ...who])).messages.length
    assert.strictEqual(after(64), 1)
    assert.strictEqual(after(65), 0)
  })

  it("limits the number of messages per packet", () => {
    const bytes = new Uint8Array(60_000)
    bytes.set(packet.encode([]))
    const who = packet.encode([{ _tag: "Who" }]).subarray(packet.overhead)
    let at = packet.overhead
    while (at + who.length <= bytes.length) {
      bytes.set(who, at)
      at += who.length
    }
    const { messages, refused } = decode(bytes.subarray(0, at))
    assert.strictEqual(refused, "too-many-parts")
    assert.isAtMost(messages.length, 1024)
  })

  it("encodes a message once", () => {
    let encoded = 0
    const counting = Packet.make({
      ...Codec.binary,
      encode: (message) => {
        encoded++
        return Codec.binary.encode(message)
      }
    })
    const message: Message.Message = { _tag: "Ack", seq: 1, digest: 1 }
    counting.sizeOf(message)
    counting.encode([message])
    counting.encode([message])
    assert.strictEqual(encoded, 1)
  })
})
