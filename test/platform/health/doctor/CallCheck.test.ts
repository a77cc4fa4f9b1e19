import { describe, expect, it } from "vitest"
import * as CallCheck from "../../../../src/platform/health/doctor/CallCheck.ts"

/** Each round adds calls and errors, and may name the live version. Returns whether the function fails after each. */
const verdicts = (rounds: ReadonlyArray<readonly [calls: number, errors: number, version?: string]>): string => {
  let [state, total, errors]: [CallCheck.State, number, number] = [new Map(), 0, 0]
  return rounds.map(([calls, failed, version = "v1"], at) => {
    const totals = new Map([["shop", { total: total += calls, errors: errors += failed }]])
    state = CallCheck.update(state, totals, { now: at * 15_000, liveVersion: () => version || undefined })
    return CallCheck.problemsOf(state).length > 0 ? "x" : "."
  }).join("")
}

describe("CallCheck", () => {
  it("fails while most calls do, however many succeeded before", () => {
    expect(verdicts([[1e6, 0], [63, 60], [63, 60], [63, 3]])).toBe(".xx.")
  })

  it("tolerates a few errors, and a minority of them", () => {
    expect(verdicts([[4, 4], [20, 0], [100, 40], [4, 4]])).toBe("....")
  })

  it("adds up sparse traffic", () => {
    expect(verdicts([[2, 2], [0, 0], [2, 2], [1, 1], [0, 0], [1, 1], [9, 0]])).toBe("...xxx.")
  })

  it("forgets a function that was redeployed, removed, or not called for five minutes", () => {
    expect(verdicts([[9, 9], [9, 9, "v2"], [9, 9, "v2"], [0, 0, ""]])).toBe("x.x.")
    expect(verdicts([[9, 9], ...Array.from({ length: 20 }, () => [0, 0] as const)])).toBe(`${"x".repeat(20)}.`)
  })

  it("names ten of 500 failing functions, and counts the rest", () => {
    const totals = new Map(Array.from({ length: 500 }, (_, at) => [`f${at}`, { total: 9, errors: 9 }]))
    const problems = CallCheck.problemsOf(CallCheck.update(new Map(), totals, { now: 0, liveVersion: () => "v1" }))
    expect(problems).toHaveLength(11)
    expect(problems.at(-1)?.message).toMatch(/and 487 more$/)
  })
})
