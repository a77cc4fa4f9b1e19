/** Runs `LeaderTrial` with 300 seeds, in batches that stay far below the test timeout on a busy machine. */
import { assert, describe, it } from "@effect/vitest"
import * as LeaderTrial from "./LeaderTrial.ts"

const batchSize = 50

describe("Leader by voters", () => {
  let terms = 0

  for (let first = 1; first <= 300; first += batchSize) {
    it(`never has two leaders in runs with faults (seeds from ${first})`, () => {
      const failures: Array<string> = []
      for (let seed = first; seed < first + batchSize; seed++) {
        const result = LeaderTrial.run({ seed })
        terms += result.terms
        failures.push(...result.violations.map((violation) => `seed ${seed}: ${violation}`))
      }
      assert.deepStrictEqual(failures, [])
    })
  }

  it("changed leaders often during those runs", () => assert.isAbove(terms, 900))
})
