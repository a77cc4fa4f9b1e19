import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as Deadline from "../../../src/library/cluster/Deadline.ts"

const bounding = Effect.map(
  Deadline.make(() => 50, "instead"),
  ({ bound, forked }) => <E>(call: Effect.Effect<string, E>) => bound(forked(call))
)

describe("Deadline", () => {
  it.effect("returns the result, or the fallback on failure", () =>
    Effect.gen(function*() {
      const bound = yield* bounding
      assert.strictEqual(yield* bound(Effect.succeed("at once")), "at once")
      assert.strictEqual(yield* bound(Effect.fail("no")), "instead")
      assert.strictEqual(yield* bound(Effect.die("no")), "instead")
      const later = yield* Effect.forkChild(bound(Effect.as(Effect.sleep(49), "in time")))
      yield* TestClock.adjust(49)
      assert.strictEqual(yield* Fiber.join(later), "in time")
    }))

  it.effect("times out each call separately without awaiting cancellation", () =>
    Effect.gen(function*() {
      const bound = yield* bounding
      const given = new Map<number, string>()
      const stuck = Effect.onInterrupt(Effect.never, () => Effect.never)
      for (let i = 0; i < 5; i++) {
        const call = i === 2 ? Effect.as(Effect.sleep(20), "in time") : stuck
        yield* Effect.forkChild(Effect.map(bound(call), (answer) => given.set(i, answer)))
        yield* TestClock.adjust(10)
      }
      const seen = (): ReadonlyArray<readonly [number, string]> => [...given].sort(([a], [b]) => a - b)
      assert.deepStrictEqual(seen(), [[0, "instead"], [2, "in time"]])
      yield* TestClock.adjust(9)
      assert.deepStrictEqual(seen(), [[0, "instead"], [2, "in time"]])
      yield* TestClock.adjust(1)
      assert.deepStrictEqual(seen(), [[0, "instead"], [1, "instead"], [2, "in time"]])
      yield* TestClock.adjust(100)
      assert.deepStrictEqual(seen().map(([i]) => i), [0, 1, 2, 3, 4])
      assert.strictEqual(yield* bound(Effect.succeed("again")), "again")
    }))

  it.effect("excludes setup time from the timeout", () =>
    Effect.gen(function*() {
      const clock = yield* Clock.Clock
      let worked = 0n
      const working: Clock.Clock = Object.create(clock, {
        monotonicTimeNanosUnsafe: { value: () => clock.monotonicTimeNanosUnsafe() + worked }
      })
      const { bound } = yield* Effect.provideService(Deadline.make(() => 50, "instead"), Clock.Clock, working)
      const waiting = yield* Effect.forkChild(
        bound(() => {
          worked += 40_000_000n
          return () => {}
        }),
        { startImmediately: true }
      )
      yield* TestClock.adjust(49)
      assert.isUndefined(waiting.pollUnsafe())
      yield* TestClock.adjust(1)
      assert.strictEqual(yield* Fiber.join(waiting), "instead")
    }))

  it.effect("cancels a call when its caller is interrupted", () =>
    Effect.gen(function*() {
      const bound = yield* bounding
      let ended = false
      const call = Effect.onInterrupt(Effect.never, () => Effect.sync(() => void (ended = true)))
      const caller = yield* Effect.forkChild(bound(call))
      yield* TestClock.adjust(1)
      yield* Fiber.interrupt(caller)
      yield* TestClock.adjust(1)
      assert.isTrue(ended)
    }))
})
