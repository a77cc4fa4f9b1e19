import { describe, expect, it } from "@effect/vitest"
import { DiskPace } from "../../../src/platform/kv/DiskPace.ts"

/** Runs a command between two times in seconds, while the process keeps running. */
const run = (pace: DiskPace, kind: Parameters<DiskPace["end"]>[1], from: number, to: number): void => {
  pace.begin(1000 * from)
  for (let second = from; second < to; second++) pace.pulse(1000 * second)
  pace.end(1000 * to, kind)
}

describe("a disk", () => {
  it("rests after a timeout, twice as long after each failed probe, and no longer after a quick one", () => {
    const pace = new DiskPace()
    run(pace, "bounded", 0, 5)
    run(pace, "bounded", 5, 10)
    expect([pace.isProbeDue(14_999), pace.isProbeDue(15_000)]).toEqual([false, true])

    run(pace, "probe", 15, 20)
    expect([pace.isProbeDue(39_999), pace.isProbeDue(40_000)]).toEqual([false, true])

    run(pace, "probe", 40, 41)
    expect(pace.isResting).toBe(false)
  })

  it("is not blamed for a verification, or for a pause of its process", () => {
    const pace = new DiskPace()
    run(pace, "unbounded", 0, 30)
    pace.begin(30_000)
    pace.end(60_000, "bounded")
    expect(pace.isResting).toBe(false)
  })
})
