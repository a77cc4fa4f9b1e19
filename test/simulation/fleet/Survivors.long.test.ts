/** Deploys right after the nodes that would hold the write have failed. */
import { describe, expect, it } from "vitest"
import { Watched } from "./Watched.ts"

describe("a deploy", () => {
  it("succeeds at once after a replica of three nodes has crashed", () => {
    using fleet = new Watched(3)
    fleet.machine(2).crash()
    const began = fleet.world.now
    expect(fleet.tryDeploy(1, "shop", "shop").status).toBe(200)
    expect(fleet.world.now - began).toBeLessThan(1000)
  })

  it("succeeds within 20 seconds on the master's small side of a partition", () => {
    using fleet = new Watched(24)
    const side = [1, 9]
    fleet.separate(side, fleet.running.filter((machine) => !side.includes(machine)))
    expect(fleet.until("accept a deploy", () => fleet.tryDeploy(9, "shop", "shop").status === 200)).toBeLessThan(20_000)
  })
})
