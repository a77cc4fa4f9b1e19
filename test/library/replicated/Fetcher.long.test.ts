import { assert, describe, it } from "@effect/vitest"
import { Clock, Effect, Fiber } from "effect"
import { TestClock } from "effect/testing"
import { fill, get, set, start } from "./Fixtures.ts"

const readAll = (count: number, concurrency: number | "unbounded") =>
  Effect.forEach(Array(count).keys(), (i) => get(`key ${i}`), { concurrency })

describe("a worker's cache misses", () => {
  it.effect("share few round trips, and each get their own value", () =>
    Effect.gen(function*() {
      const { cluster, on } = yield* start("abcd")
      const values = Array.from(
        { length: 1500 },
        (_, i) => i % 7 === 0 ? undefined : `${i}`.repeat(i % 500 === 1 ? 20_000 : 1)
      )
      yield* on("a").run(
        Effect.forEach(values, (value, i) => value ? set(`key ${i}`, value) : Effect.void, { concurrency: 256 })
      )
      yield* Effect.andThen(on("d").run(get("first")), TestClock.adjust(1000))

      cluster.net.conditions.latency = [25, 25]
      const { segments } = cluster.net.counters
      const began = yield* Clock.currentTimeMillis
      assert.deepStrictEqual(yield* on("d").run(readAll(values.length, "unbounded")), values)
      assert.isBelow((yield* Clock.currentTimeMillis) - began, 500)
      assert.isBelow(cluster.net.counters.segments - segments, 300)
    }))

  it.effect("starve no caller while a slow link stays busy", () =>
    Effect.gen(function*() {
      const { cluster, on } = yield* start("abcd")
      yield* Effect.andThen(on("a").run(fill("key", 300, "x".repeat(50_000))), TestClock.adjust(2000))
      cluster.net.conditions.bandwidth = 1_250_000
      assert.lengthOf((yield* on("d").run(readAll(300, 50))).filter(Boolean), 300)
    }))

  it.effect.each([{ latency: [10, 200] }, { latency: [20, 22], loss: 0.05 }, { latency: [300, 310] }])(
    "keep up when a fast link changes to %j",
    (conditions) =>
      Effect.gen(function*() {
        const { cluster, on } = yield* start("abcd")
        yield* Effect.andThen(on("a").run(fill("key", 900, "x".repeat(20_000))), TestClock.adjust(2000))
        const read = (i: number) => {
          Object.assign(cluster.net.conditions, i < 50 ? { latency: [20, 22] } : conditions)
          return Effect.delay(Effect.forkChild(get(`key ${i}`)), 10)
        }
        const values = yield* on("d").run(Effect.flatMap(Effect.forEach(Array(900).keys(), read), Fiber.joinAll))
        assert.lengthOf(values.filter(Boolean), 900)
      })
  )

  it.effect("outlive the read that started them, and a replica that freezes", () =>
    Effect.gen(function*() {
      const { on } = yield* start("abcd")
      for (const replica of ["b", "c"]) {
        yield* on("a").run(set(replica, "1"))
        yield* Effect.andThen(on("d").run(get("first")), TestClock.adjust(15_000))
        yield* on(replica).pause
        const reads = yield* on("d").fork(
          Effect.all([Effect.timeoutOption(get(replica), 100), get(replica)], { concurrency: 2 })
        )
        assert.strictEqual((yield* on("d").run(Fiber.join(reads)))[1], "1")
        yield* on(replica).resume
      }
    }))
})
