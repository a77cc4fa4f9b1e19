import { assert, describe, it } from "@effect/vitest"
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import * as Leader from "../../../../src/library/cluster/Leader.ts"
import * as LeaderCron from "../../../../src/library/cluster/LeaderCron.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

/** Runs `job` every ten seconds. `a` leads first. */
const start = Effect.fnUntraced(function*(
  voters: readonly ["a", ...Array<string>],
  job: Effect.Effect<void, string>,
  options?: Partial<LeaderCron.Options>
) {
  const runs: Array<string> = []
  const cluster = yield* TestCluster.make({
    layer: ({ name }) =>
      LeaderCron.layer({ name: "job", cron: "*/10 * * * * *", ...options }, ({ scheduledAt }) => {
        runs.push(`${name}${DateTime.toEpochMillis(scheduledAt) / 1000}`)
        return job
      }).pipe(Layer.provide(Leader.layerVoters({ voters })))
  })
  const [a] = yield* cluster.startAll(voters)
  return { a, runs }
})

describe("LeaderCron", () => {
  const failovers = [
    ["before the first run", 9, ["b10", "b20", "b30"]],
    ["just before a run", 19, ["a10", "b20", "b30"]],
    ["during a run", 21, ["a10", "a20", "b20", "b30"]]
  ] as const
  for (const [when, second, expected] of failovers) {
    it.effect(`skips nothing when the leader stalls ${when}, and repeats nothing when it resumes`, () =>
      Effect.gen(function*() {
        const { a, runs } = yield* start(["a", "b", "c"], Effect.sleep("2 seconds"))
        yield* TestClock.adjust(second * 1000)
        yield* a.pause
        yield* TestClock.adjust((33 - second) * 1000)
        yield* a.resume
        yield* TestClock.adjust("2 seconds")
        assert.deepStrictEqual(runs, [...expected])
      }))
  }

  it.effect("continues after failed runs, and catches up only within maxDelay", () =>
    Effect.gen(function*() {
      const { a, runs } = yield* start(["a"], Effect.fail("broken"), { maxDelay: "20 seconds" })
      yield* TestClock.adjust("12 seconds")
      yield* a.pause
      yield* TestClock.adjust("50 seconds")
      yield* a.resume
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual(runs, ["a10", "a50", "a60"])
    }))

  it.effect("fails to start with an invalid expression", () =>
    Effect.map(
      Effect.flip(start(["a"], Effect.void, { cron: "soon" })),
      ({ _tag }) => assert.strictEqual(_tag, "CronParseError")
    ))
})
