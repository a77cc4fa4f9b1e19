import { expect, it } from "@effect/vitest"
import { CheckBudget } from "../../../../src/runtime/executor/group/CheckBudget.ts"

const intervalMs = 250
const runMs = 40_000

/** The index of the interval that begins at a time. The first begins at `intervalMs`. */
const intervalAt = (ms: number): number => ms / intervalMs - 1

/** Returns the comparisons in each interval, given the switches in each, and the wait for a core that is measured. */
const run = (switches: number, waitAt: (now: number) => number): ReadonlyArray<number> => {
  let now = 0
  const budget = new CheckBudget(now, () => waitAt(now))
  return Array.from({ length: runMs / intervalMs }, () => {
    now += intervalMs
    budget.earn(now)
    return Array.from({ length: switches }).filter(() => budget.spend(false)).length
  })
}

it("affords a comparison at each of 60 switches a second, and none in a busy group", () => {
  expect(new Set(run(15, () => 400))).toEqual(new Set([15]))
  // The first interval still has the initial credit.
  expect(new Set(run(50, () => 0).slice(1))).toEqual(new Set([0]))
})

it("treats a process that is short of CPU time as busy, for a while", () => {
  const starvedAt = 2000
  const checks = run(10, (now) => now === starvedAt ? 900 : 0)

  const before = checks[intervalAt(starvedAt - intervalMs)]
  // The first starved interval spends the credit that is left, and the penalty lasts for 30 seconds.
  const during = checks.slice(intervalAt(starvedAt + intervalMs), intervalAt(30_000) + 1)
  const after = checks.at(-1)
  expect(before).toBe(10)
  expect(new Set(during)).toEqual(new Set([0]))
  expect(after).toBe(10)
})
