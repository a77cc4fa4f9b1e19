import { describe, expect, it } from "vitest"
import { CpuClock } from "../../../src/os/process/CpuClock.ts"
import type * as CpuWait from "../../../src/os/process/CpuWait.ts"
import { CpuWatch } from "../../../src/runtime/executor/pool/CpuWatch.ts"
import * as SimulatedClock from "../../tools/SimulatedClock.ts"

/** A thread that runs and waits for the given shares of the time. */
const makeThread = (now: () => number, shares: { ran: number; waited: number }) => ({
  makeCpuMeter: (): CpuWait.Meter => {
    let last = now()
    return () => {
      const elapsed = now() - last
      last = now()
      return { ranMs: elapsed * shares.ran, waitedMs: elapsed * shares.waited }
    }
  }
})

describe("a timeout of 10 s on a CpuClock", () => {
  it.each([
    { waited: 0, seconds: 10, isLost: false },
    { waited: 0.5, seconds: 20, isLost: false },
    { waited: 0.99, seconds: 130, isLost: true }
  ])("takes $seconds s if $waited of the time is spent waiting", async ({ isLost, seconds, waited }) => {
    const base = await SimulatedClock.make()
    const began = base.now()
    const clock = new CpuClock(base, makeThread(base.now, { ran: 0, waited }).makeCpuMeter(), 120_000)
    let tookMs = 0
    clock.setTimer(10_000, () => tookMs = base.now() - began)
    await base.advance(200_000)
    expect(tookMs / 1000).toBeCloseTo(seconds, 0)
    expect(clock.hasLost(10_000)).toBe(isLost)
  })
})

describe("CpuWatch", () => {
  it.each([
    { load: "a tenth of a core", ran: 0.1, waited: 0.9, seconds: 30, isShort: true },
    { load: "a burst", ran: 0.1, waited: 0.9, seconds: 6, isShort: false },
    { load: "fully used cores", ran: 0.5, waited: 0.5, seconds: 30, isShort: false },
    { load: "rare and brief waits", ran: 0.001, waited: 0.02, seconds: 30, isShort: false }
  ])("finds a shortage in $load: $isShort", async ({ isShort, ran, seconds, waited }) => {
    const clock = await SimulatedClock.make()
    const watch = new CpuWatch(clock, makeThread(clock.now, { ran: 0, waited: 0 }))
    const shares = { ran, waited }
    watch.note(makeThread(clock.now, shares))
    await clock.advance(seconds * 1000)
    shares.waited = 0
    await clock.advance(10_000)
    expect(watch.shortage).toEqual(isShort ? expect.closeTo(0.9) : undefined)
    await clock.advance(15_000)
    expect(watch.shortage).toBeUndefined()
  })
})
