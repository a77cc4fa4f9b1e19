import { assert, describe, it } from "@effect/vitest"
import { World } from "../../src/testing/World.ts"

describe("World", () => {
  it("throws on a livelock", () => {
    const world = new World({ seed: 1, mostEvents: 1000 })
    const answer = (): void => void world.after(0.01, answer)
    answer()
    assert.throws(() => world.runFor(2000), "more than 1000 events in second 0")
    assert.isBelow(world.now, 11)
  })

  it("resets the event limit every second", () => {
    const world = new World({ seed: 1, mostEvents: 1000 })
    const beat = (): void => void world.after(1, beat)
    beat()
    world.runFor(5000)
    assert.strictEqual(world.events, 5000)
  })
})
