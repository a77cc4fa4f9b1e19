import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as RpcMessage from "effect/rpc/RpcMessage"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as FrameParser from "../../../src/library/peers/FrameParser.ts"
import { Pongs } from "../../../src/library/peers/Pongs.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"

const library = Effect.provide(RpcSerialization.RpcSerialization, FrameParser.layer)

describe("Pongs", () => {
  it.effect("detects pongs without consuming other messages, however the stream is split", () =>
    Effect.gen(function*() {
      const serialization = yield* library
      const encode = (message: unknown) => Buffer.from(serialization.makeUnsafe().encode(message) ?? "")
      const pong = encode(RpcMessage.constPong)
      // the payload looks like a series of pongs
      const message = { _tag: "Request", id: 1, tag: "Other", payload: Buffer.concat([pong, pong, pong]), headers: [] }
      const whole = encode(message)
      const random = Prng.make(1)
      let taken = 0
      for (let round = 0; round < 500; round++) {
        const pongs = new Pongs()
        const parser = pongs.watching(serialization.makeUnsafe() as FrameParser.Parser)
        let heard = 0
        pongs.listeners.add(() => heard++)
        const parts = Array.from({ length: 6 }, () => Prng.below(random, 2) === 0 ? pong : whole)
        const read: Array<unknown> = []
        let waiting: Array<Uint8Array> = []
        const readAll = () => {
          for (const bytes of waiting) read.push(...parser.decode(bytes))
          waiting = []
        }
        const arrive = (bytes: Uint8Array) => {
          if (pongs.takes(bytes)) taken++
          else waiting.push(bytes)
          if (Prng.below(random, 3) > 0) readAll()
        }
        for (const part of parts) {
          const cuts = [...new Set([0, ...(Prng.below(random, 2) === 0 ? [] : [Prng.below(random, part.length)])])]
          cuts.forEach((from, i) => arrive(part.subarray(from, cuts[i + 1])))
        }
        readAll()
        const others = read.filter((one) => (one as { readonly _tag: string })._tag !== "Pong")
        const sent = parts.filter((part) => part === whole).length
        assert.strictEqual(others.length, sent)
        for (const one of others) assert.deepStrictEqual((one as typeof message).payload.length, 3 * pong.length)
        assert.isAtLeast(heard, parts.includes(pong) ? 1 : 0)
      }
      assert.isAbove(taken, 500)
    }))

  it("pings a silent peer once, then reports it as lost", () => {
    const pongs = new Pongs()
    const bytes = new Uint8Array(1)
    assert.strictEqual(pongs.check(true), "heard") // the handshake counts as activity
    assert.strictEqual(pongs.check(true), "silent")
    pongs.takes(bytes)
    assert.strictEqual(pongs.check(true), "heard")
    assert.strictEqual(pongs.check(true), "silent")
    assert.strictEqual(pongs.check(true), "lost")
  })

  it("does not ping a connection that nobody has used since the last check", () => {
    const pongs = new Pongs()
    assert.deepStrictEqual([pongs.check(true), pongs.check(false), pongs.check(false)], ["heard", "idle", "idle"])
    assert.deepStrictEqual([pongs.check(true), pongs.check(false)], ["silent", "lost"])
  })
})
