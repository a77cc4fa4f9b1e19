import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as TestClock from "effect/testing/TestClock"
import * as ClientCache from "../../../src/library/peers/ClientCache.ts"
import type * as Peers from "../../../src/library/peers/Peers.ts"

const peer: Peers.Peer = { id: "a", bootId: 1, rpc: { host: "10.0.0.1", port: 7000 } }

/** Fake connections that count their holders. Each client is identified by its connection number. */
const counting = () => {
  const counts = { made: 0, held: 0, closed: false }
  const ended = Latch.makeUnsafe(false)
  const connect = Effect.acquireRelease(
    Effect.sync(() => {
      counts.held++
      return { isClosed: () => counts.closed, closed: ended.await }
    }),
    () => Effect.sync(() => counts.held--)
  )
  const clientOf = () => Effect.as(Effect.yieldNow, ++counts.made)
  const end = Effect.suspend(() => {
    counts.closed = true
    return ended.open
  })
  return { counts, clientOf, connect: () => connect, end }
}

describe("ClientCache", () => {
  it.effect("reuses one connection for a while, then releases it", () =>
    Effect.gen(function*() {
      const { clientOf, connect, counts } = counting()
      const clients = yield* ClientCache.make(connect, clientOf)
      assert.isUndefined(clients.find(peer))
      const first = yield* Effect.all([clients.take(peer), clients.take(peer)], { concurrency: "unbounded" })
      assert.strictEqual(new Set(first).size, 1)
      assert.strictEqual(clients.find(peer), first[0])
      assert.strictEqual(counts.held, 1)
      yield* TestClock.adjust("21 seconds")
      assert.isUndefined(clients.find(peer))
      assert.strictEqual(counts.held, 0)
    }))

  it.effect("does not return a client whose connection is closed", () =>
    Effect.gen(function*() {
      const { clientOf, connect, counts } = counting()
      const clients = yield* ClientCache.make(connect, clientOf)
      yield* clients.take(peer)
      counts.closed = true
      assert.isUndefined(clients.find(peer))
      counts.closed = false
      const next = yield* clients.take({ ...peer, bootId: 2 })
      assert.strictEqual(clients.find({ ...peer, bootId: 2 }), next)
    }))

  it.effect("releases a connection shortly after it closes", () =>
    Effect.gen(function*() {
      const { clientOf, connect, counts, end } = counting()
      const clients = yield* ClientCache.make(connect, clientOf)
      yield* clients.take(peer)
      yield* TestClock.adjust("1 second")
      assert.strictEqual(counts.held, 1)
      yield* end
      yield* TestClock.adjust("1 second")
      assert.strictEqual(counts.held, 0)
    }))
})
