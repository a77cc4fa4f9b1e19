import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import type * as Link from "../../src/functions/protocol/Link.ts"
import * as ResponseStreams from "../../src/node/ResponseStreams.ts"

const head = { status: 200, contentType: "text/plain" }

const setup = Effect.gen(function*() {
  const posted: Array<Link.ToGateway> = []
  const leaving = yield* Deferred.make<void>()
  const port: Link.ControlPort = { post: (message) => void posted.push(message), onMessage: () => {} }
  const state = { interrupted: false }
  const bodies = new ResponseStreams.ResponseStreams(port, Deferred.await(leaving))
  const endless = Stream.fromEffectRepeat(Effect.as(Effect.yieldNow, new Uint8Array(10_000))).pipe(
    Stream.ensuring(Effect.sync(() => {
      state.interrupted = true
    }))
  )
  const settle = Effect.gen(function*() {
    for (let turn = 0; turn < 500; turn++) yield* Effect.yieldNow
  })
  const bytes = () => posted.reduce((sum, message) => sum + (message._tag === "AdminPart" ? message.body.length : 0), 0)
  return { bodies, bytes, endless, leaving, posted, settle, state }
})

describe("a streaming response", () => {
  it.effect("is delivered in full, in chunks", () =>
    Effect.gen(function*() {
      const { bodies, posted } = yield* setup
      const long = Uint8Array.from({ length: ResponseStreams.chunkBytes + 5 }, (_, at) => at % 251)
      yield* bodies.send(7, head, Stream.make(Uint8Array.of(1), long))
      const parts = posted.flatMap((message) => message._tag === "AdminPart" ? [message.body] : [])
      assert.deepStrictEqual(parts.map(({ length }) => length), [1, ResponseStreams.chunkBytes, 5])
      assert.deepStrictEqual(Buffer.concat(parts), Buffer.concat([Uint8Array.of(1), long]))
      assert.deepStrictEqual(posted[0], {
        _tag: "AdminReply",
        id: 7,
        ...head,
        body: new Uint8Array(0),
        continues: true
      })
      assert.deepStrictEqual(posted.at(-1), { _tag: "AdminEnd", id: 7, whole: true })
    }))

  it.effect("is never more than a window ahead of its reader", () =>
    Effect.gen(function*() {
      const { bodies, bytes, endless, settle } = yield* setup
      yield* Effect.forkScoped(bodies.send(1, head, endless))
      yield* settle
      const most = ResponseStreams.window + ResponseStreams.chunkBytes
      assert.isAtLeast(bytes(), ResponseStreams.window)
      assert.isAtMost(bytes(), most)
      bodies.acknowledge({ _tag: "Taken", question: 1, bytes: 100_000 })
      yield* settle
      assert.isAtLeast(bytes(), ResponseStreams.window + 90_000)
      assert.isAtMost(bytes(), most + 100_000)
    }))

  it.effect("ends when its client disconnects or stalls", () =>
    Effect.gen(function*() {
      for (const how of ["gone", "slow"] as const) {
        const { bodies, endless, posted, settle, state } = yield* setup
        const sending = yield* Effect.forkScoped(bodies.send(1, head, endless))
        yield* settle
        if (how === "gone") bodies.cancel(1)
        else yield* TestClock.adjust(ResponseStreams.stallTimeout)
        yield* Fiber.join(sending)
        assert.isTrue(state.interrupted)
        assert.deepStrictEqual(posted.at(-1), { _tag: "AdminEnd", id: 1, whole: false })
      }
    }))

  it.effect("is aborted by a defect in its source", () =>
    Effect.gen(function*() {
      const { bodies, posted } = yield* setup
      yield* bodies.send(1, head, Stream.concat(Stream.make(Uint8Array.of(1)), Stream.die("lost")))
      assert.deepStrictEqual(posted.at(-1), { _tag: "AdminEnd", id: 1, whole: false })
    }))

  it.effect("ends cleanly when the node leaves", () =>
    Effect.gen(function*() {
      const { bodies, endless, leaving, posted, settle } = yield* setup
      const sending = yield* Effect.forkScoped(bodies.send(1, head, endless))
      yield* settle
      yield* Deferred.succeed(leaving, undefined)
      yield* settle
      yield* TestClock.adjust("1 second")
      yield* Fiber.join(sending)
      assert.deepStrictEqual(posted.at(-1), { _tag: "AdminEnd", id: 1, whole: true })
    }))
})
