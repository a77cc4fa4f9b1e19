import { assert, describe, it } from "@effect/vitest"
import * as WallClock from "../../../src/library/swim/WallClock.ts"

const day = 86_400_000

describe("WallClock", () => {
  it("accepts current start times after the clock is set forward", () => {
    const wall = WallClock.make(day, 0)
    assert.isTrue(WallClock.isFuture(wall, 0, 5 * day))
    WallClock.onJump(wall, 5 * day)
    assert.isFalse(WallClock.isFuture(wall, 0, 5 * day))
  })

  it("blames the clock for requests that keep coming, but not for many at once", () => {
    const ask = (times: ReadonlyArray<number>) => {
      const wall = WallClock.make(3 * day, 0)
      return times.some((now) => WallClock.onAsked(wall, now, { own: 3 * day, newest: 1 }))
    }
    assert.isFalse(ask(Array.from({ length: 50 }, (_, i) => 10 * i)))
    assert.isTrue(ask([0, 1000, 2000, 3000, 4000]))
  })
})
