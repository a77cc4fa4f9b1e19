import { assert, describe, it } from "@effect/vitest"
import { Cron, DateTime, Effect, Layer, Logger, Scope } from "effect"
import { TestClock } from "effect/testing"
import { Leader, LeaderCron } from "../../../../src/index.ts"
import { TestCluster } from "../../../../src/testing/index.ts"

const quiet = Effect.provide(Logger.layer([]))

/** Starts 20 jobs at once on one member, and returns how many failed to start and how many ran. */
const startJobs = Effect.fnUntraced(function*<E>(layer: Layer.Layer<Leader.Leader, E, TestCluster.Services>) {
  const a = yield* (yield* TestCluster.make({ layer })).start("a")
  const ran = new Set<number>()
  const scope = yield* Scope.make()
  const start = (i: number) =>
    Layer.buildWithScope(
      LeaderCron.layer({ name: `job${i}`, cron: "* * * * *" }, () => Effect.sync(() => ran.add(i))),
      scope
    )
  const results = yield* a.run(Effect.forEach(Array(20).keys(), (i) => Effect.result(start(i)), { concurrency: 20 }))
  yield* TestClock.adjust("70 seconds")
  return { errors: results.flatMap((result) => result._tag === "Failure" ? [result.failure._tag] : []), ran: ran.size }
})

const runsOf = Effect.fnUntraced(function*(cron: string | Cron.Cron, from: string, hours: number) {
  yield* TestClock.setTime(Date.parse(from))
  const runs: Array<string> = []
  const job = LeaderCron.layer(
    { name: "job", cron },
    ({ scheduledAt }) => Effect.sync(() => runs.push(DateTime.formatIso(scheduledAt)))
  )
  yield* (yield* TestCluster.make({ layer: Layer.provide(job, Leader.layer()) })).start("a")
  yield* TestClock.adjust(`${hours} hours`)
  return runs.map((run) => run.slice(11, 16))
})

describe("LeaderCron", () => {
  it.effect("fails the jobs that do not fit at startup, and runs the others", () =>
    Effect.map(
      quiet(startJobs(Leader.layer())),
      (outcome) => assert.deepStrictEqual(outcome, { errors: Array(4).fill("TooLarge"), ran: 16 })
    ))

  it.effect("fits more jobs with voters", () =>
    Effect.map(
      quiet(startJobs(Leader.layerVoters({ voters: ["a"] }))),
      (outcome) => assert.deepStrictEqual(outcome, { errors: [], ran: 20 })
    ))

  it.effect("runs an hourly job in the hour that repeats when the clocks go back", () =>
    Effect.map(
      quiet(runsOf(Cron.parseUnsafe("0 * * * *", "Europe/Berlin"), "2027-10-30T23:50Z", 1.3)),
      (runs) => assert.deepStrictEqual(runs, ["00:00", "01:00"])
    ))

  it.effect("accepts macros", () =>
    Effect.map(quiet(runsOf("@daily", "2027-01-01T23:58Z", 0.1)), (runs) => assert.deepStrictEqual(runs, ["00:00"])))
})
