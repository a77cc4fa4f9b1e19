import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as Deadlines from "../../../src/library/actor/Deadlines.ts"

const timeOut = () => Effect.flip(Clock.currentTimeMillis)

describe("Deadlines", () => {
  it.effect("expires each call at its own time, whatever the order and the calls that have ended", () =>
    Effect.gen(function*() {
      const { raceAfter } = yield* Deadlines.make
      const hang = (ms: number) => Effect.flip(raceAfter(Effect.never, ms, timeOut))
      const calls = [hang(900), raceAfter(Effect.as(Effect.sleep(5), -1), 50, timeOut), hang(300), hang(300)]
      const all = yield* Effect.forkChild(
        Effect.all([...calls, Effect.andThen(hang(100), hang(100))], { concurrency: "unbounded" })
      )
      yield* TestClock.adjust(1000)
      assert.deepStrictEqual(yield* Fiber.join(all), [900, -1, 300, 300, 200])
    }))

  it.effect("stops a call before it reports a timeout or an interruption", () =>
    Effect.gen(function*() {
      const { raceAfter } = yield* Deadlines.make
      let stopped = 0
      const call = raceAfter(Effect.onInterrupt(Effect.never, () => Effect.sync(() => stopped++)), 100, timeOut)

      yield* Fiber.interrupt(yield* Effect.forkChild(call, { startImmediately: true }))
      assert.strictEqual(stopped, 1)

      const timed = yield* Effect.forkChild(Effect.map(Effect.flip(call), () => stopped))
      yield* TestClock.adjust(100)
      assert.strictEqual(yield* Fiber.join(timed), 2)
    }))

  it.effect("lets a slow call beat its rival", () =>
    Effect.gen(function*() {
      const { raceAfter } = yield* Deadlines.make
      const call = raceAfter(Effect.as(Effect.sleep(150), "done"), 100, () => Effect.delay(timeOut(), 100))
      const fiber = yield* Effect.forkChild(call)
      yield* TestClock.adjust(1000)
      assert.strictEqual(yield* Fiber.join(fiber), "done")
    }))
})
