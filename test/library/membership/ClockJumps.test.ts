import { assert, describe, it } from "@effect/vitest"
import { ClockJumps } from "../../../src/library/membership/ClockJumps.ts"

const hour = 3_600_000

describe("ClockJumps", () => {
  it("reports each jump once, and ignores small adjustments and long waits", () => {
    const jumps = new ClockJumps()
    const start = 1_700_000_000_000
    const seen = [
      [0, start],
      [hour, start + hour],
      [hour + 10, start + hour + 30_000],
      [hour + 20, start + 2 * hour + 30_010],
      [hour + 30, start + 2 * hour + 30_020],
      [hour + 40, start + 30_030]
    ].map(([monotonic = 0, wall = 0]) => jumps.check(monotonic, wall))
    assert.deepStrictEqual(seen, [undefined, undefined, undefined, hour, undefined, -2 * hour])
  })
})
