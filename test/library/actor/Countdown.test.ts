import { assert, describe, it } from "@effect/vitest"
import { Countdown } from "../../../src/library/actor/Countdown.ts"

/** Returns when a countdown expires. `wake` maps each timer's due time to the time at which it fires. */
const expiry = (ms: number, wake: (due: number) => number): number => {
  const countdown = new Countdown({ ms, now: 0 })
  while (true) {
    const now = wake(countdown.wakeAt)
    if (countdown.advance(now)) return now
  }
}

describe("Countdown", () => {
  it.each([0, 1, 7, 1000, 1001, 60_000])("takes exactly %i ms without a pause", (ms) => {
    assert.strictEqual(expiry(ms, (due) => due), ms)
  })

  it("counts the slight delays of timers", () => {
    assert.strictEqual(expiry(1000, (due) => due + 50), 1050)
  })

  it("leaves the peer its time, and never expires on resuming, whenever a pause begins", () => {
    for (let from = 0; from < 1000; from += 10) {
      for (const length of [400, 990, 1200, 60_000]) {
        const until = from + length
        const expiresAt = expiry(1000, (due) => due > from && due < until ? until : due)
        assert.isAbove(expiresAt, until)
        assert.isAtLeast(expiresAt - length, 1000)
        assert.isAtMost(expiresAt - length, 1250)
      }
    }
  })

  it("leaves out two pauses in a row", () => {
    const pauses = [60_000, 60_000]
    assert.strictEqual(expiry(1000, (due) => due + (pauses.shift() ?? 0)), 121_500)
  })

  it.each([[1000, 2000], [2000, 3600], [4000, 6400]])(
    "ends %i ms after %i in a process that is always busy",
    (ms, at) => {
      assert.strictEqual(expiry(ms, (due) => Math.ceil(due / 400) * 400), at)
    }
  )
})
