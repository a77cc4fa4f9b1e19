import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { type Attempt, ConnectionPool } from "../../../src/library/peers/ConnectionPool.ts"

const setUp = Effect.gen(function*() {
  const pool = new ConnectionPool(yield* Effect.scope)
  const sockets = new Set<Deferred.Deferred<void>>()
  const open = Effect.fnUntraced(function*(attempt: Attempt) {
    const ended = Deferred.makeUnsafe<void>()
    yield* Effect.acquireRelease(Effect.sync(() => sockets.add(ended)), () => Effect.sync(() => sockets.delete(ended)))
    attempt.stage = "greeting"
    return { closed: Deferred.await(ended), isClosed: () => Deferred.isDoneUnsafe(ended) }
  })
  const sweep = Effect.suspend(() => Effect.all(pool.sweep(1)))
  return { pool, sockets, open, sweep }
})

describe("ConnectionPool", () => {
  it.effect("keeps a connection while it is in use, and closes it once it has been idle", () =>
    Effect.gen(function*() {
      const { open, pool, sockets, sweep } = yield* setUp
      const entry = yield* pool.add("a", open)
      assert.strictEqual(pool.borrow("a"), entry)
      yield* pool.release(entry)
      yield* Effect.repeat(sweep, { times: 5 })
      yield* pool.release(entry)
      yield* sweep
      assert.strictEqual(sockets.size, 1)

      yield* sweep
      assert.deepStrictEqual([sockets.size, pool.size], [0, 0])
    }))

  it.effect("keeps the successor of a closed connection when it cleans that up", () =>
    Effect.gen(function*() {
      const { open, pool, sockets } = yield* setUp
      yield* pool.release(yield* pool.add("a", open))
      for (const ended of sockets) yield* Deferred.succeed(ended, undefined)
      assert.isUndefined(pool.borrow("a"))

      const successor = yield* pool.add("a", open)
      yield* TestClock.adjust("1 second")
      assert.strictEqual(sockets.size, 1)
      assert.strictEqual(pool.borrow("a"), successor)
    }))

  it.effect("forgets an unshared connection, a failed attempt, and an abandoned one without a response", () =>
    Effect.gen(function*() {
      const { open, pool, sockets } = yield* setUp
      yield* pool.release(yield* pool.add(undefined, open))
      yield* pool.release(yield* pool.add("failed", (entry) => Effect.andThen(open(entry), Effect.fail("refused"))))
      yield* pool.release(
        yield* pool.add("silent", () => Effect.andThen(open({ stage: "connecting", isRepeated: false }), Effect.never))
      )
      assert.deepStrictEqual([sockets.size, pool.size], [0, 0])
    }))
})
