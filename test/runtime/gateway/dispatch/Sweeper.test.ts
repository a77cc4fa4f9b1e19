import { assert, describe, it } from "@effect/vitest"
import { idleFactor, idleSweeps, Sweeper } from "../../../../src/runtime/gateway/dispatch/Sweeper.ts"

/** A sweeper with a manual timer. */
const machine = () => {
  const state = { busy: false, sweeps: 0, waits: Array<number>(), due: (): void => {} }
  const sweeper = new Sweeper({
    everyMs: 20,
    sweep: () => {
      state.sweeps++
      return state.busy
    },
    setTimer: (millis, run) => {
      state.waits.push(millis)
      state.due = run
      return () => {
        state.due = () => {}
      }
    }
  })
  /** Runs idle sweeps until the sweeper slows down. */
  const rest = () => {
    state.busy = false
    for (let sweep = 0; sweep < idleSweeps; sweep++) state.due()
    state.sweeps = state.waits.length = 0
  }
  return { state, sweeper, rest }
}

describe("Sweeper", () => {
  it("sweeps frequently under load and slows down when idle", () => {
    const { rest, state, sweeper } = machine()
    sweeper.start()
    for (let sweep = 1; sweep < idleSweeps; sweep++) state.due()
    sweeper.wake()
    for (let sweep = 1; sweep < idleSweeps; sweep++) state.due()
    assert.isTrue(state.waits.every((millis) => millis === 20))
    rest()
    state.due()
    assert.deepStrictEqual(state.waits, [20 * idleFactor])
  })

  it("sweeps immediately and speeds up when woken", () => {
    const { rest, state, sweeper } = machine()
    sweeper.start()
    sweeper.wake()
    assert.strictEqual(state.sweeps, 0)
    rest()
    sweeper.wake()
    assert.strictEqual(state.sweeps, 1)
    sweeper.wake()
    assert.strictEqual(state.sweeps, 1)
    assert.deepStrictEqual(state.waits, [20])
  })

  it("does not sweep after it is stopped", () => {
    const { rest, state, sweeper } = machine()
    sweeper.start()
    rest()
    sweeper.stop()
    state.due()
    sweeper.wake()
    assert.strictEqual(state.sweeps, 0)
  })
})
