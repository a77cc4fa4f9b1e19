/** Runs the control plane under faults for a few seeds, and tests each checker with a mutant. `npm run sim -- sweep`
 * runs thousands of seeds. */
import { assert, describe, it } from "@effect/vitest"
import * as ControlTrial from "./control/ControlTrial.ts"
import type { Mutant } from "./control/Doors.ts"
import * as Sweep from "./control/Sweep.ts"

const again = ({ failures }: Sweep.Summary): ReadonlyArray<string> =>
  failures.map(({ seed, violations }) => `${Sweep.again(seed)}: ${violations[0]}`)

describe("the control plane", () => {
  for (const from of [1, 11, 21]) {
    it(`upholds R1 to R5 and H1 under network, process, disk and clock faults (seeds from ${from})`, () => {
      const summary = Sweep.run({ from, seeds: 10 })
      assert.deepStrictEqual(again(summary), [])
      assert.isAbove(summary.acknowledged, 50)
      assert.isAbove(summary.reigns, 50)
    })
  }

  it("is deterministic for a given seed", () => {
    const first = ControlTrial.run({ seed: 4 })
    const second = ControlTrial.run({ seed: 4 })
    assert.strictEqual(second.events, first.events)
    assert.deepStrictEqual(second.trace, first.trace)
  })
})

/** Each mutant, the checker that catches it, and the first seed that exposes it. */
const caught: ReadonlyArray<readonly [mutant: Mutant, by: RegExp, seed: number]> = [
  ["no-fence", /^R1/, 9],
  ["no-order", /^R2/, 10],
  ["no-evidence", /^evidence/, 1],
  ["no-floor", /^R2/, 1],
  ["no-filter", /^filter/, 7],
  ["no-fsync", /^R4/, 10],
  ["no-seal", /^H1/, 11],
  ["no-age", /^R3/, 1],
  ["no-stamp", /^effect/, 1],
  ["no-sync", /^sync/, 2]
]

describe("the checkers", () => {
  for (const [mutant, by, seed] of caught) {
    it(`${by.source.slice(1)} catches ${mutant}`, () => {
      // Code changes can shift the failing seed, so try several.
      const { failures } = Sweep.run({
        from: seed,
        seeds: 60,
        mutant,
        until: by,
        // Only a power loss discards unsynced data.
        machines: mutant === "no-fsync" ? ["powerLoss"] : undefined
      })
      assert.isTrue(failures.some(({ violations }) => violations.some((violation) => by.test(violation))))
    })
  }
})
