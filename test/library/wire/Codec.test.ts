import { assert, describe, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Member from "../../../src/library/swim/Member.ts"
import type * as Message from "../../../src/library/swim/Message.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as Codec from "../../../src/library/wire/Codec.ts"
import * as Messages from "./Messages.ts"

const alive: Message.Alive = {
  _tag: "Alive",
  id: Member.id("node-12"),
  bootId: 2 ** 47 + 123,
  startedAt: 1_700_000_000_000,
  address: { host: "127.0.0.1", port: 7946 },
  incarnation: 1,
  meta: new Uint8Array(0)
}

for (const codec of [Codec.binary, Codec.json]) {
  describe(`Codec.${codec.name}`, () => {
    it("round-trips every message type", () => {
      const random = Prng.make(1)
      const seen = new Set<string>()
      for (let i = 0; i < 1000; i++) {
        const message = Messages.make(random)
        seen.add(message._tag)
        assert.deepStrictEqual(codec.decode(codec.encode(message)), Result.succeed(message))
      }
      assert.strictEqual(seen.size, 23)
    })

    it.prop("never throws on arbitrary bytes", [Schema.Uint8Array], ([bytes]) => {
      codec.decode(bytes)
    })

    it("never throws or accepts out-of-range values on corrupted messages", () => {
      const random = Prng.make(2)
      for (let i = 0; i < 5000; i++) {
        const decoded = codec.decode(Messages.mutate(random, codec.encode(Messages.make(random))))
        if (Result.isFailure(decoded)) assert.include(["malformed-message", "out-of-range"], decoded.failure)
        else assert.isTrue(Result.isSuccess(codec.decode(codec.encode(decoded.success))))
      }
    })

    it("rejects out-of-range values", () => {
      const refused: ReadonlyArray<Message.Message> = [
        { ...alive, bootId: 2 ** 48 },
        { ...alive, bootId: -1 },
        { ...alive, incarnation: 0.5 },
        { ...alive, incarnation: Number.MAX_SAFE_INTEGER + 1 },
        { ...alive, startedAt: -5 },
        { ...alive, id: Member.id("") },
        { ...alive, id: Member.id("x".repeat(129)) },
        { ...alive, address: { host: "", port: 1 } },
        { ...alive, address: { host: "10.0.0.1", port: 0 } },
        { ...alive, address: { host: "10.0.0.1", port: 70_000 } },
        { ...alive, meta: new Uint8Array(513) },
        { _tag: "Ack", seq: 2 ** 32, digest: 0 },
        { _tag: "Item", key: "reign", value: new Uint8Array(97) },
        // An accusation this high could not be refuted with a safe integer.
        { _tag: "Dead", id: alive.id, bootId: 1, incarnation: Number.MAX_SAFE_INTEGER, from: alive.id }
      ]
      for (const message of refused) {
        assert.deepStrictEqual(codec.decode(codec.encode(message)), Result.fail("out-of-range"), message._tag)
      }
    })
  })
}

describe("Codec.binary", () => {
  it("does not overwrite earlier output", () => {
    const first = Codec.binary.encode(alive)
    const copy = first.slice()
    for (let i = 0; i < 100; i++) Codec.binary.encode({ ...alive, incarnation: i })
    assert.deepStrictEqual(first, copy)
    assert.strictEqual(first.buffer.byteLength, first.length)
  })

  it("exchanges the same bytes as 0.11.0", () => {
    const [a, b] = [Member.id("a"), Member.id("b")]
    const lane = { origin: a, bootId: 1, lane: 0 }
    const recorded: ReadonlyArray<readonly [Message.Message, string]> = [
      [
        alive,
        "52200aa4915118819de6cc14f68180808080409895c59a1616b1aa82f93d947cf8d6d4ff57093132372e302e302e3180ae8dce1b076e6f" +
        "64652d3132d9e7b38b3c80a0abfef962c0f5c9ff4000d9efc8834402"
      ],
      [
        { _tag: "Ping", seq: 1, target: a, from: b, bootId: 2, digest: 3 },
        "26200a7ac32f4b819de6cc1404c0849198190161a887b0f34a0162e1bbe1c96402e9dd8ac97c06"
      ],
      [{ _tag: "Ack", seq: 1, digest: 2 ** 31 }, "16200af217cf24e1bbe1c96402e9dd8ac97c8080808010"],
      [
        {
          _tag: "Broadcast",
          ...lane,
          seq: 2,
          kind: "deploy",
          key: "",
          payload: Uint8Array.of(3),
          age: 200,
          toAll: true
        },
        "44200adea396ae819de6cc1402e199a990169003a8faeec3190103e086b9853400f982c7ba3700e1bbe1c9640498a4fcc46c066465706c" +
        "6f79f8a4f3df6c0161fcad92e777"
      ]
    ]
    for (const [message, hex] of recorded) {
      assert.strictEqual(Buffer.from(Codec.binary.encode(message)).toString("hex"), hex)
      assert.deepStrictEqual(Codec.binary.decode(Uint8Array.from(Buffer.from(hex, "hex"))), Result.succeed(message))
    }
  })

  it("decodes bytes that stay intact when the socket reuses its buffer", () => {
    const message = { ...alive, meta: Uint8Array.of(1, 2, 3) }
    const bytes = Codec.binary.encode(message)
    const decoded = Codec.binary.decode(bytes)
    bytes.fill(0)
    assert.deepStrictEqual(decoded, Result.succeed(message))
  })

  it("encodes Ping in under 70 bytes and Alive in under 90", () => {
    const { bootId, id } = alive
    assert.isBelow(
      Codec.binary.encode({ _tag: "Ping", seq: 2 ** 31, target: id, from: id, bootId, digest: 2 ** 31 }).length,
      70
    )
    assert.isBelow(Codec.binary.encode(alive).length, 90)
  })
})
