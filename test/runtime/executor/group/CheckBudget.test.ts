import { expect, it } from "@effect/vitest"
import { CheckBudget } from "../../../../src/runtime/executor/group/CheckBudget.ts"

/** Returns the comparisons in each quarter of a second. */
const run = (switches: number, waitAt: (now: number) => number): ReadonlyArray<number> => {
  let now = 0
  const budget = new CheckBudget(now, () => waitAt(now))
  return Array.from({ length: 160 }, () => {
    budget.earn(now += 250)
    return Array.from({ length: switches }).filter(() => budget.spend(false)).length
  })
}

it("affords a comparison at each of 60 switches a second, and none in a busy group", () => {
  expect(new Set(run(15, () => 400))).toEqual(new Set([15]))
  expect(new Set(run(50, () => 0).slice(1))).toEqual(new Set([0]))
})

it("treats a process that is short of CPU time as busy, for a while", () => {
  const checks = run(10, (now) => now === 2000 ? 900 : 0)
  expect([checks[6], new Set(checks.slice(8, 120)), checks.at(-1)]).toEqual([10, new Set([0]), 10])
})
