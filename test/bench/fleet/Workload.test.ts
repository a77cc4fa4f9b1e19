import { expect, it } from "@effect/vitest"
import { quantile, sum } from "./Figures.ts"
import * as Workload from "./Workload.ts"

it("generates the same workload only for the same seed", () => {
  const [first, again, other] = [1, 1, 2].map((seed) => JSON.stringify(Workload.generate(seed)))
  expect([first === again, first === other]).toEqual([true, false])
})

it.each([0, 1, 2])("is within a quarter of the Azure sample's statistics with seed %i", (seed) => {
  const entries = Workload.generate(seed)
  const [totals, durations] = [entries.map(({ calls }) => sum(calls)), entries.map(({ medianMs }) => medianMs)]
  const called = (from: number, minutes: number) => Workload.select(entries, { every: 1, from, minutes }).length
  expect(entries).toHaveLength(500)
  const ratios = {
    calls: sum(totals) / 3_037_902,
    medianCalls: quantile(totals, 0.5) / 48,
    p99Calls: quantile(totals, 0.99) / 59_083,
    medianMs: quantile(durations, 0.5) / 279,
    p90Ms: quantile(durations, 0.9) / 10_496,
    firstMinutes: called(0, 3) / 290,
    hourlyBurst: called(61, 1) / 260,
    quietMinute: called(62, 1) / 95
  }
  for (const [name, ratio] of Object.entries(ratios)) expect(Math.abs(ratio - 1), name).toBeLessThan(0.25)
})

it("schedules a window's calls, with timers on the minute unless they are random", () => {
  const entries = [[5, 0, 0, 5], [5, 1, 2, 5]].map((calls) => ({ trigger: "timer", medianMs: 99_000, calls }))
  const targets = Workload.select(entries, { every: 1, from: 1, minutes: 2 })
  expect(targets).toEqual([{ name: "f1", trigger: "timer", medianMs: 10_000, calls: [1, 2] }])
  const seconds = (isAligned: boolean) =>
    Workload.schedule(targets, 7, isAligned).map(({ at }) => Math.floor(at / 1000))
  expect(seconds(true)).toEqual([0, 60, 90])
  expect(seconds(false)).not.toEqual(seconds(true))
  expect(seconds(false).map((second) => Math.floor(second / 60))).toEqual([0, 1, 1])
})
