/** Runs `LeaderTrial` with 300 seeds, which takes about 140 seconds of CPU time. */
import { assert, describe, it } from "@effect/vitest"
import * as LeaderTrial from "./LeaderTrial.ts"

describe("Leader by voters", () => {
  it("never has two leaders in 300 runs with faults", () => {
    const failures: Array<string> = []
    let terms = 0
    for (let seed = 1; seed <= 300; seed++) {
      const result = LeaderTrial.run({ seed })
      terms += result.terms
      failures.push(...result.violations.map((violation) => `seed ${seed}: ${violation}`))
    }
    assert.deepStrictEqual(failures, [])
    assert.isAbove(terms, 900) // leaders did change
  })
})
