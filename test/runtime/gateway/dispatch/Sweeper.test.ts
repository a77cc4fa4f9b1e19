import { describe, expect, it } from "@effect/vitest"
import { Sweeper } from "../../../../src/runtime/gateway/dispatch/Sweeper.ts"
import * as SimulatedClock from "../../../tools/SimulatedClock.ts"

/** Records the time of each sweep. `onSweep` returns when the next is due. */
const start = async (onSweep: (sweeper: Sweeper) => number = () => Infinity) => {
  const clock = await SimulatedClock.make()
  const began = clock.now()
  const times: Array<number> = []
  const sweep = (): number => {
    times.push(clock.now() - began)
    return began + onSweep(sweeper)
  }
  const sweeper: Sweeper = new Sweeper({ ...clock, everyMs: 20, sweep })
  sweeper.start()
  return { began, clock, sweeper, times }
}

describe("Sweeper", () => {
  it("sweeps once a second while nothing is due", async () => {
    const { clock, times } = await start()
    await clock.advance(3000)
    expect(times).toEqual([20, 1020, 2020])
  })

  it("sweeps at a deadline, but no more often than its interval", async () => {
    const due = [300, 0, 0]
    const { clock, times } = await start(() => due.shift() ?? Infinity)
    await clock.advance(1500)
    expect(times).toEqual([20, 300, 320, 340, 1340])
  })

  it("brings a sweep forward when woken, and never postpones one", async () => {
    const { began, clock, sweeper, times } = await start()
    await clock.advance(100)
    sweeper.wake(began + 500)
    sweeper.wake(began + 700)
    await clock.advance(500)
    sweeper.wake()
    await clock.advance(10)
    sweeper.wake()
    await clock.advance(100)
    expect(times).toEqual([20, 500, 620])
  })

  it("remembers a request that is made during a sweep", async () => {
    const { clock, times } = await start((sweeper) => {
      sweeper.wake()
      return Infinity
    })
    await clock.advance(60)
    expect(times).toEqual([20, 40, 60])
  })

  it("does not sweep after it is stopped", async () => {
    const { clock, sweeper, times } = await start()
    sweeper.stop()
    sweeper.wake()
    await clock.advance(3000)
    expect(times).toEqual([])
  })
})
