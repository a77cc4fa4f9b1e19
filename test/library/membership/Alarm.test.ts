import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { monotonicMillis } from "../../../src/library/actor/MonotonicClock.ts"
import * as Alarm from "../../../src/library/membership/Alarm.ts"

const start = Effect.gen(function*() {
  const clock = yield* Clock.Clock
  const scope = yield* Effect.scope
  const rings: Array<number> = []
  const now = () => monotonicMillis(clock)
  const alarm = Alarm.make({ clock, scope, ring: () => rings.push(now()) })
  return { alarm, rings, from: now() }
})

describe("Alarm", () => {
  it.effect("rings at the deadline and never earlier", () =>
    Effect.gen(function*() {
      const { alarm, from, rings } = yield* start
      yield* alarm.arm(from + 99.5)
      yield* TestClock.adjust("99 millis")
      assert.deepStrictEqual(rings, [])
      yield* TestClock.adjust("1 millis")
      assert.deepStrictEqual(rings, [from + 100])
    }))

  it.effect("rings once when moved earlier", () =>
    Effect.gen(function*() {
      const { alarm, from, rings } = yield* start
      yield* alarm.arm(from + 1000)
      yield* alarm.arm(from + 10)
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual(rings, [from + 10])
    }))

  it.effect("rings once when postponed", () =>
    Effect.gen(function*() {
      const { alarm, from, rings } = yield* start
      for (const at of [10, 50, 90]) yield* alarm.arm(from + at)
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual(rings, [from + 90])
      yield* alarm.arm(from + 3000)
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual(rings, [from + 90, from + 3000])
    }))

  it.effect("can be canceled", () =>
    Effect.gen(function*() {
      const { alarm, from, rings } = yield* start
      yield* alarm.arm(from + 10)
      yield* alarm.arm(Infinity)
      yield* TestClock.adjust("1 hour")
      assert.deepStrictEqual(rings, [])
    }))

  it.effect("does not ring when nothing is armed", () =>
    Effect.gen(function*() {
      const { alarm, rings } = yield* start
      yield* alarm.arm(Infinity)
      yield* TestClock.adjust("1 hour")
      assert.deepStrictEqual(rings, [])
    }))
})
