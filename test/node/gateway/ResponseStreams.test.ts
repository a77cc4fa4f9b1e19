import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import type { ControlApi, GatewayApi } from "../../../src/contract/LinkApi.ts"
import * as ResponseStreams from "../../../src/node/gateway/ResponseStreams.ts"
import * as Channel from "../../../src/os/Channel.ts"

const head = { status: 200, contentType: "text/plain" }

const setup = Effect.gen(function*() {
  const posted: Array<unknown> = []
  const unread: Array<() => void> = []
  const leaving = yield* Deferred.make<void>()
  const state = { interrupted: false }
  const [gateway, control] = Channel.pair<ControlApi, GatewayApi>()
  const request = { method: "GET", path: "/", query: "", body: undefined, callId: "c" }
  const onChunk = (chunk: unknown, acknowledge: () => void) => {
    posted.push(chunk)
    if (chunk instanceof Uint8Array) unread.push(acknowledge)
    else acknowledge()
  }
  const call = gateway.request("admin", request, { onChunk }, (result) => posted.push(result))
  const reply = yield* Effect.callback<Channel.Reply<ControlApi["admin"]>>((resume) =>
    control.handle({ admin: (_, reply) => resume(Effect.succeed(reply)) })
  )
  const send = (body: Stream.Stream<Uint8Array>) =>
    ResponseStreams.send(reply, { ...head, body }, Deferred.await(leaving))
  const endless = Stream.fromEffectRepeat(Effect.as(Effect.yieldNow, new Uint8Array(10_000))).pipe(
    Stream.ensuring(Effect.sync(() => {
      state.interrupted = true
    }))
  )
  const settle = Effect.gen(function*() {
    for (let turn = 0; turn < 500; turn++) yield* Effect.yieldNow
  })
  const chunks = () => posted.filter((each) => each instanceof Uint8Array)
  const bytes = () => Buffer.concat(chunks()).length
  return { bytes, call, chunks, endless, leaving, posted, send, settle, state, unread }
})

describe("a streaming response", () => {
  it.effect("is delivered in full, in chunks", () =>
    Effect.gen(function*() {
      const { chunks, posted, send } = yield* setup
      const long = Uint8Array.from({ length: ResponseStreams.chunkBytes + 5 }, (_, at) => at % 251)
      yield* send(Stream.make(Uint8Array.of(1), long))
      const parts = chunks()
      assert.deepStrictEqual(parts.map(({ length }) => length), [1, ResponseStreams.chunkBytes, 5])
      assert.deepStrictEqual(Buffer.concat(parts), Buffer.concat([Uint8Array.of(1), long]))
      assert.deepStrictEqual(posted[0], head)
      assert.strictEqual(posted.at(-1), true)
    }))

  it.effect("is never more than a window ahead of its reader", () =>
    Effect.gen(function*() {
      const { bytes, endless, send, settle, unread } = yield* setup
      yield* Effect.forkScoped(send(endless))
      yield* settle
      const most = ResponseStreams.window + ResponseStreams.chunkBytes
      assert.isAtLeast(bytes(), ResponseStreams.window)
      assert.isAtMost(bytes(), most)
      for (const acknowledge of unread.splice(0, 10)) acknowledge()
      yield* settle
      assert.isAtLeast(bytes(), ResponseStreams.window + 90_000)
      assert.isAtMost(bytes(), most + 100_000)
    }))

  it.effect("ends when its client disconnects or stalls", () =>
    Effect.gen(function*() {
      for (const how of ["gone", "slow"] as const) {
        const { call, endless, posted, send, settle, state } = yield* setup
        const sending = yield* Effect.forkScoped(send(endless))
        yield* settle
        if (how === "gone") call.stop()
        else yield* TestClock.adjust(ResponseStreams.stallTimeout)
        yield* Fiber.join(sending)
        assert.isTrue(state.interrupted)
        assert.strictEqual(posted.at(-1), false)
      }
    }))

  it.effect("is aborted by a defect in its source", () =>
    Effect.gen(function*() {
      const { posted, send } = yield* setup
      yield* send(Stream.concat(Stream.make(Uint8Array.of(1)), Stream.die("lost")))
      assert.strictEqual(posted.at(-1), false)
    }))

  it.effect("ends cleanly when the node leaves", () =>
    Effect.gen(function*() {
      const { endless, leaving, posted, send, settle } = yield* setup
      const sending = yield* Effect.forkScoped(send(endless))
      yield* settle
      yield* Deferred.succeed(leaving, undefined)
      yield* settle
      yield* TestClock.adjust("1 second")
      yield* Fiber.join(sending)
      assert.strictEqual(posted.at(-1), true)
    }))
})
