/** To replay a failure or try other seeds, set SEED. */
import { describe, expect, it } from "@effect/vitest"
import * as Timetable from "../../../../src/library/cluster/Timetable.ts"
import type { LiveSchedule } from "../../../../src/platform/jobs/schedule/LiveSchedules.ts"
import type { Progress, ScheduleRecord } from "../../../../src/platform/jobs/schedule/ScheduleRecord.ts"
import * as ScheduleState from "../../../../src/platform/jobs/schedule/ScheduleState.ts"
import * as Oracle from "./Oracle.ts"
import * as Year from "./Year.ts"

const seed = Number(process.env["SEED"] ?? 1)

const nightly: Oracle.Expression = { cron: "15,45 2 * * *", minutes: [15, 45], hours: [2] }
const midnight: Oracle.Expression = { cron: "0,30 30 0 * * *", seconds: [0, 30], minutes: [30], hours: [0] }
const sundays: Oracle.Expression = { cron: "30 * * * sun", minutes: [30], onDay: (date) => date.getUTCDay() === 0 }

const byDefault: Year.Scenario = { seed, expression: nightly, zone: Oracle.berlin }
const catchUp: Year.Scenario = { seed, expression: midnight, zone: Oracle.havana, missed: "all", overlap: "queue" }
const scenarios: ReadonlyArray<Year.Scenario> = [
  byDefault,
  catchUp,
  { seed, expression: sundays, zone: Oracle.newYork, missed: "none", overlap: "allow" },
  { seed, expression: nightly, zone: Oracle.lordHowe, missed: "all", missedWindowMs: 6 * Oracle.hour }
]

describe("a year of failovers and clock changes", () => {
  it.each(scenarios)("runs or skips every time of $expression.cron in $zone.name", (scenario) => {
    const { failovers, problems, runs, skipped } = Year.run(ScheduleState, scenario)
    expect(problems.slice(0, 5), `replay with SEED=${seed} npm test -- test/platform/jobs/schedule/Year`).toEqual([])
    expect(failovers).toBeGreaterThan(20)
    expect(runs).toBeGreaterThan(400)
    expect(skipped?.missed).toBeGreaterThan(0)
  })
})

const withProgress = (record: ScheduleRecord, change: (progress: Progress) => Partial<Progress>): ScheduleRecord => ({
  ...record,
  schedules: record.schedules.map((progress) => ({ ...progress, ...change(progress) }))
})

const withSchedule = (change: Partial<LiveSchedule>): Year.Scheduler["step"] => (record, input) =>
  ScheduleState.step(record, { ...input, schedules: input.schedules.map((schedule) => ({ ...schedule, ...change })) })

const mutants: Readonly<Record<string, readonly [Year.Scheduler["step"], problem: string, Year.Scenario?]>> = {
  "forgets the runs that a failed master did not enqueue": [
    (record, input) => ScheduleState.step(withProgress(record, () => ({ starting: [] })), input),
    "has 0 outcomes"
  ],
  "resumes from the current time": [
    (record, input) =>
      ScheduleState.step(
        withProgress(record, ({ through }) => ({ through: Math.max(through, input.now - 5000) })),
        input
      ),
    "has 0 outcomes"
  ],
  "skips silently": [(record, input) => ({ ...ScheduleState.step(record, input), skipped: [] }), "has 0 outcomes"],
  "ignores daylight saving time": [
    withSchedule({ timetable: Timetable.parse({ cron: nightly.cron, timezone: "Africa/Lagos" }) }),
    "is not a scheduled time"
  ],
  "makes up for every missed run": [withSchedule({ missed: "all" }), "ran although it was missed"],
  "never makes up for a missed run": [withSchedule({ missed: "none" }), "skipped as missed without cause"],
  "ignores unfinished runs": [withSchedule({ overlap: "allow" }), "overlapped the previous run"],
  "skips runs that should wait": [withSchedule({ overlap: "skip" }), "skipped as overlap without cause", catchUp]
}

describe("the checks of the year", () => {
  it.each(Object.entries(mutants))("catch a scheduler that %s", (_, [step, problem, scenario = byDefault]) => {
    expect(Year.run({ ...ScheduleState, step }, { ...scenario, seed: 1, days: 100 }).problems.join("\n")).toContain(
      problem
    )
  })
})
