import { assert, describe, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as Member from "../../../src/library/swim/Member.ts"
import * as Message from "../../../src/library/swim/Message.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as Binary from "../../../src/library/wire/Binary.ts"
import * as Codec from "../../../src/library/wire/Codec.ts"
import * as FastCodec from "../../../src/library/wire/FastCodec.ts"
import * as Messages from "./Messages.ts"

/** The reference implementation. */
const schema = Binary.of(Message.Message)
const bySchema = schema.decode
const read = FastCodec.reader(schema.encode)

const write = FastCodec.writer(schema.encode)

const ping = (changes: Partial<Message.Ping> = {}): Message.Ping => ({
  _tag: "Ping",
  seq: 1,
  target: Member.id("a"),
  from: Member.id("b"),
  bootId: 2,
  digest: 3,
  ...changes
})

const alive = (changes: Partial<Message.Alive> = {}): Message.Alive => ({
  _tag: "Alive",
  id: Member.id("a"),
  bootId: 1,
  startedAt: 1_700_000_000_000,
  address: { host: "10.0.0.1", port: 7946 },
  incarnation: 0,
  meta: new Uint8Array(0),
  ...changes
})

const broadcast = (changes: Partial<Message.Broadcast> = {}): Message.Broadcast => ({
  _tag: "Broadcast",
  origin: Member.id("a"),
  bootId: 1,
  lane: 0,
  seq: 2,
  kind: "deploy",
  key: "",
  payload: Uint8Array.of(3),
  ...changes
})

describe("FastCodec", () => {
  it("decodes broadcasts with and without their optional fields", () => {
    for (const optional of [{}, { age: 0 }, { toAll: true }, { age: 2 ** 27 - 1, toAll: true }]) {
      for (const size of [0, 1, 127, 128, 1300]) {
        const message = broadcast({ ...optional, seq: size, lane: 1, key: "k", payload: new Uint8Array(size).fill(9) })
        const bytes = Codec.binary.encode(message)
        const found = read(bytes)
        bytes.fill(0) // the socket may reuse its buffer
        assert.deepStrictEqual(found, message)
      }
    }
  })

  it("decodes Alive up to the maximum boot ID and metadata size", () => {
    const numbers = [0, 63, 64, 8191, 8192, 2 ** 27 - 1, 2 ** 27, 2 ** 28, 2 ** 34, 2 ** 41, Member.maxBootId]
    const messages = [
      ...numbers.map((number) => alive({ bootId: number, startedAt: number, incarnation: number })),
      ...[0, 1, 70, 127, 128, 300, Member.maxMeta].map((length) => alive({ meta: new Uint8Array(length).fill(9) })),
      ...[1, 2, 3, 4, 5, 40, Member.maxIdBytes].map((length) => alive({ id: Member.id("n".repeat(length)) })),
      alive({ address: { host: "2001:db8:85a3:8d3:1319:8a2e:370:7348", port: 65_535 } })
    ]
    for (const message of messages) assert.deepStrictEqual(read(Codec.binary.encode(message)), message)
  })

  it("round-trips pings and acks with the same bytes as the schema", () => {
    const numbers = [0, 1, 63, 64, 8191, 8192, 2 ** 27 - 1, 2 ** 27, 2 ** 31, 2 ** 32 - 1, Member.maxBootId]
    const ids = [1, 2, 5, 40, 127].map((length) => Member.id("n".repeat(length)))
    const messages: ReadonlyArray<Message.Message> = [
      ...numbers.flatMap((number): ReadonlyArray<Message.Message> => [
        ping({ seq: number, bootId: number, digest: number }),
        { _tag: "Ack", seq: number, digest: 5 },
        { _tag: "Ack", seq: 5, digest: number }
      ]),
      ...ids.flatMap((target) => ids.map((from) => ping({ target, from })))
    ]
    for (const message of messages) {
      const bytes = write(message)
      assert.deepStrictEqual(bytes, schema.encode(message))
      if (bytes !== undefined) assert.deepStrictEqual<unknown>(read(bytes), message)
    }
  })

  it("never encodes differently from the schema", () => {
    const odd = [-1, -0, 0.5, 2 ** 48, 2 ** 53, NaN, Infinity]
    const others: ReadonlyArray<Message.Message> = [
      ...odd.flatMap((number): ReadonlyArray<Message.Message> => [
        ping({ seq: number }),
        ping({ bootId: number }),
        { _tag: "Ack", seq: number, digest: 1 },
        { _tag: "Ack", seq: 1, digest: number }
      ]),
      ping({ from: Member.id("größe") }),
      ping({ target: Member.id("\u{1f600}") }),
      ping({ target: Member.id("n".repeat(128)) }),
      alive()
    ]
    for (const message of others) {
      assert.isUndefined(write(message))
      assert.deepStrictEqual(Codec.binary.encode(message), schema.encode(message))
    }
  })

  it("falls back to the schema for other encodings", () => {
    const others: ReadonlyArray<Message.Message> = [
      alive({ id: Member.id("größe") }),
      alive({ incarnation: 2 ** 50 }),
      { _tag: "Ack", seq: 2 ** 50, digest: 2 },
      broadcast({ kind: "größe" }),
      broadcast({ toAll: false }),
      { _tag: "Nack", seq: 1 },
      { _tag: "Who" }
    ]
    for (const message of others) {
      const bytes = Codec.binary.encode(message)
      assert.isUndefined(read(bytes))
      assert.deepStrictEqual(bySchema(bytes), Result.succeed(message))
    }
  })

  it("never decodes differently from the schema", () => {
    const random = Prng.make(11)
    let taken = 0
    for (let i = 0; i < 40_000; i++) {
      const meta = new Uint8Array(Prng.below(random, 6))
      const bootId = Prng.below(random, 2 ** 30)
      const messages = [alive({ bootId, meta }), ping({ bootId }), { _tag: "Ack", seq: bootId, digest: 1 }] as const
      const broadcasts = [broadcast({ bootId, payload: meta }), broadcast({ age: bootId, toAll: true })]
      const whole = Codec.binary.encode([...messages, ...broadcasts][i % 5] ?? alive())
      const bytes = i % 2 === 0 ? Messages.mutate(random, whole) : whole
      bytes[Prng.below(random, bytes.length)] = Prng.below(random, 256)
      const found = read(bytes)
      if (found === undefined) continue
      taken++
      assert.deepStrictEqual(bySchema(bytes), Result.succeed(found))
    }
    assert.isAbove(taken, 2000)
  })

  it("disables itself if the layout changes", () => {
    for (const message of [alive(), ping(), broadcast(), { _tag: "Ack", seq: 1, digest: 2 }] as const) {
      assert.isUndefined(FastCodec.reader(Codec.json.encode)(Codec.binary.encode(message)))
      assert.isUndefined(FastCodec.writer(Codec.json.encode)(message))
    }
  })
})
