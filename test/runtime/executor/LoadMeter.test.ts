import { assert, describe, it } from "@effect/vitest"
import * as CpuWait from "../../../src/os/process/CpuWait.ts"
import * as LoadMeter from "../../../src/runtime/executor/guest/LoadMeter.ts"

/** Returns a function that runs one call after a pause, and returns its report. The worker has had 20 light calls. */
const makeWorker = () => {
  const state = { now: 0, activeMs: 0, started: 0 }
  const meter = new LoadMeter.LoadMeter({
    activeMs: () => state.activeMs,
    now: () => state.now,
    cpuWait: () => CpuWait.none
  })
  const call = ({ costMs = 1, isNeeded = false, pauseMs = 100 } = {}): LoadMeter.Report | undefined => {
    state.now += pauseMs
    meter.resume()
    state.now += costMs
    state.activeMs += costMs
    const report = meter.report(++state.started, isNeeded)
    return report && LoadMeter.decode(report)
  }
  return { call, early: Array.from({ length: 20 }, () => call()) }
}

describe("LoadMeter", () => {
  it("stops reporting a light load once the gateway knows its cost", () => {
    const reports = makeWorker().early.filter((report) => report !== undefined)
    assert.deepStrictEqual(reports.map(({ costMs }) => costMs), [0, 1])
  })

  it("reports a call that the gateway needs to know about", () => {
    assert.strictEqual(makeWorker().call({ isNeeded: true })?.started, 21)
  })

  it("reports a light load whose cost has changed", () => {
    assert.isAbove(makeWorker().call({ costMs: 10, pauseMs: 1000 })?.costMs ?? 0, 2)
  })

  it("reports every sample of a heavier load, and the first one after it", () => {
    const { call } = makeWorker()
    const reports = Array.from({ length: 50 }, () => call({ pauseMs: 4 })).filter((report) => report !== undefined)
    assert.deepStrictEqual(reports.map(({ utilization }) => utilization), Array(10).fill(0.2))
    assert.isBelow(call()?.utilization ?? 1, 0.1)
    assert.isUndefined(call())
  })
})

it.each([
  { name: "waits for a core", usage: { ranMs: 10, waitedMs: 90 }, costMs: 10, isBlocked: false },
  { name: "blocks on a child process", usage: { ranMs: 1, waitedMs: 4 }, costMs: 96, isBlocked: true },
  { name: "has also waited earlier", usage: { ranMs: 500, waitedMs: 500 }, costMs: 50, isBlocked: false }
])("charges $costMs of 100 ms to a call that $name", ({ costMs, isBlocked, usage }) => {
  let now = 0
  const meter = new LoadMeter.LoadMeter({ activeMs: () => now, now: () => now, cpuWait: () => usage })
  const reports = [1, 2].map((started) => {
    now += 100
    return LoadMeter.decode(meter.report(started, true) ?? new Uint8Array(12))
  })
  assert.deepStrictEqual(reports[1], { started: 2, costMs, utilization: 1, isBlocked })
})
