import { assert, describe, it } from "@effect/vitest"
import { Clock, Effect, Fiber, Latch, Logger } from "effect"
import { TestClock } from "effect/testing"
import * as Background from "../../../src/library/actor/Background.ts"
import * as Problems from "../../../src/library/actor/Problems.ts"

const isolated = Effect.provide([Problems.layer, Logger.layer([])])

describe("Background", () => {
  it.effect("restarts with a bounded backoff, and keeps the defect out of the problem", () =>
    isolated(Effect.gen(function*() {
      const seconds: Array<number> = []
      const task = Effect.map(Clock.currentTimeMillis, (now) => {
        seconds.push(now / 1000)
        throw new Error("hunter2")
      })
      const fiber = yield* Background.fork("alerts", task)
      yield* TestClock.adjust("100 seconds")
      assert.deepStrictEqual(seconds, [0, 1, 3, 7, 15, 31, 61, 91])
      const [problem] = yield* Problems.list
      assert.include(problem, { check: "internal", subject: "alerts" })
      assert.notInclude(problem?.message, "hunter2")
      yield* Fiber.interrupt(fiber)
      assert.isEmpty(yield* Problems.list)
    })))

  it.effect("releases the resources of a failed attempt, and repeats its pass", () =>
    isolated(Effect.gen(function*() {
      const wake = yield* Latch.make(true)
      const events: Array<string> = []
      const loop = Effect.gen(function*() {
        yield* Effect.addFinalizer(() => Effect.sync(() => events.push("released")))
        while (true) {
          yield* Effect.andThen(wake.await, wake.close)
          if (events.push("pass") === 1) return yield* Effect.die("bug")
        }
      })
      yield* Background.fork("alerts", loop, { wake })
      yield* TestClock.adjust("6 minutes")
      assert.deepStrictEqual(events, ["pass", "released", "pass"])
      assert.isEmpty(yield* Problems.list)
    })))
})
