import { assert, describe, it } from "@effect/vitest"
import * as KeepWarm from "../../../../src/runtime/gateway/instances/KeepWarm.ts"

const minute = 60_000
const now = 600 * minute

/** An instance of a function that was called so many minutes ago. */
const called = (name: string, ago: ReadonlyArray<number>, more: { sizeMb?: number; startMs?: number } = {}) => {
  const usage = KeepWarm.make(0)
  for (const minutes of ago) KeepWarm.recordCall(usage, now - minutes * minute)
  KeepWarm.recordStart(usage, more.startMs ?? 100)
  return { name, usage, sizeMb: more.sizeMb ?? 20, isExpired: false, isLast: true }
}

const firstOf = (...candidates: ReadonlyArray<ReturnType<typeof called>>) => {
  const [forward, backward] = [candidates, candidates.toReversed()].map((all) => KeepWarm.order(all, now)[0]?.name)
  assert.strictEqual(forward, backward)
  return forward
}

describe("KeepWarm", () => {
  it("evicts a function that was just called once before one that is called every minute", () => {
    assert.strictEqual(firstOf(called("once", [0]), called("often", [3.5, 2.5, 1.5, 0.5])), "once")
  })

  it("keeps the hourly function that is due next", () => {
    assert.strictEqual(firstOf(called("due", [179, 119, 59]), called("done", [121, 61, 1])), "done")
  })

  it("gives up on a periodic function that has stopped", () => {
    assert.strictEqual(firstOf(called("stopped", [43, 42, 41, 40]), called("once", [5])), "stopped")
  })

  it("weighs the start time and the size", () => {
    assert.strictEqual(firstOf(called("slow", [2], { startMs: 5000 }), called("quick", [1])), "quick")
    assert.strictEqual(firstOf(called("large", [1], { sizeMb: 400 }), called("small", [2])), "large")
  })

  it("evicts a busy function last, however cheap its start is", () => {
    const busy = called("busy", [0.5, 0.4, 0.3, 0.2, 0.1], { sizeMb: 500 })
    assert.strictEqual(firstOf(busy, called("slow", [0], { startMs: 60_000 })), "slow")
  })

  it("does not mistake one burst for a busy function", () => {
    const burst = called("burst", Array.from({ length: 100 }, (_, at) => 0.01 - at / 10_000))
    assert.isFalse(KeepWarm.isBusy(burst.usage, now))
  })

  it("recognizes a rare function that becomes busy within a minute", () => {
    const calls = [500, 400, ...Array.from({ length: 10 }, (_, at) => 1 - at / 10)]
    assert.isTrue(KeepWarm.isBusy(called("awake", calls).usage, now))
  })
})
