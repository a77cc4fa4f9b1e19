/** Checks that a cluster of a few dozen production nodes settles by itself, and keeps what it acknowledged. */
import { assert, describe, it } from "@effect/vitest"
import { Fleet } from "./Fleet.ts"
import { awaitServed, deployEverywhere, starve } from "./Trouble.ts"

const within = (size: number, use: (fleet: Fleet) => void, seed = 1): void => {
  const fleet = new Fleet(seed)
  fleet.growTo(size)
  fleet.deploy(size, "kept", "acknowledged", { node: `n${size}` })
  fleet.world.runFor(5000)
  use(fleet)
  fleet.until("agree on a master", () => fleet.hasOneMaster)
  deployEverywhere(fleet, size, "afterward")
  awaitServed(fleet, "kept", "acknowledged")
  for (const machine of fleet.running.filter((machine) => machine !== size)) {
    assert.strictEqual(fleet.request(machine, "/dispatch/kept").body, `n${size}`, `the route from n${machine}`)
  }
  fleet.close()
}

describe("placement in a large cluster", () => {
  it("finds the few nodes with room, returns to a warm node, and spreads minimum instances", () =>
    within(30, (fleet) => {
      for (const roomy of [7, 19]) {
        fleet.isFull = (machine) => machine !== roomy
        assert.strictEqual(fleet.deploy(30, `tight${roomy}`, "text"), `n${roomy}`)
      }
      fleet.isFull = (machine) => machine !== 11
      fleet.world.runFor(1000)
      fleet.request(7, "/evict/tight7")
      fleet.world.runFor(2000)
      assert.strictEqual(fleet.request(30, "/dispatch/tight7").body, "n11")

      fleet.isFull = () => false
      for (const node of ["n5", "n14", "n23"]) {
        fleet.deploy(30, `on-${node}`, "first", { node })
        fleet.world.runFor(500)
        assert.strictEqual(fleet.deploy(2, `on-${node}`, "second"), node)
      }

      const holders = () => fleet.running.filter((machine) => fleet.request(machine, "/reserved").body === "busy,1")
      fleet.deploy(30, "busy", "text", { limits: { minInstances: 12 } })
      fleet.until("reserve the minimum", () => holders().length === 12)
      fleet.crash([...fleet.withRole("master"), ...holders().filter((machine) => machine !== 30).slice(-2)])
      fleet.until("reserve the minimum again", () => holders().length === 12)
      fleet.world.runFor(10_000)
      assert.lengthOf(holders(), 12)
    }))
})

describe("a large cluster", () => {
  it("keeps its master while fifty nodes join at once", () =>
    within(6, (fleet) => {
      fleet.join(50)
      assert.strictEqual(fleet.epoch, 1)
    }))

  it("keeps the last deploy when the master and half the replicas die together", () =>
    within(36, (fleet) => {
      fleet.deploy(36, "last", "acknowledged")
      fleet.crash([...fleet.withRole("master"), ...fleet.withRole("replica").filter((_, rank) => rank % 2 === 0)])
      awaitServed(fleet, "last", "acknowledged")
    }))

  it(
    "delivers deploys and answers lookups around a replica that no worker node can reach",
    () =>
      within(25, (fleet) => {
        deployEverywhere(fleet, 25, "before")
        fleet.separate(fleet.withRole("replica").slice(1, 2), fleet.withRole("worker"))
        fleet.deploy(25, "hello", "during")
        fleet.world.runFor(2500)
        for (const machine of fleet.running) {
          assert.strictEqual(fleet.request(machine, "/function/hello").body, "during")
        }
        for (const machine of fleet.withRole("worker").slice(0, -1)) {
          assert.strictEqual(fleet.request(machine, "/dispatch/kept").body, "n25", `the route from n${machine}`)
        }
        fleet.world.runFor(30_000)
        assert.strictEqual(fleet.epoch, 1)
        fleet.net.heal()
      })
  )

  it(
    "confirms a change on every node but the one that is cut off, although its replica is frozen",
    () =>
      within(25, (fleet) => {
        const frozen = fleet.withRole("replica")[3] ?? 0
        fleet.deploy(25, "hello", "first")
        fleet.deploy(25, "hello", "second")
        fleet.machines.get(frozen)?.setPaused(true)
        fleet.machines.get(20)?.setPaused(true)
        const { body } = fleet.request(25, "/system/functions/hello/rollback", {})
        assert.sameMembers(JSON.parse(body).unconfirmed ?? [body], [`n${frozen}`, "n20"])
        for (const machine of [frozen, 20]) fleet.machines.get(machine)?.setPaused(false)
      })
  )

  it("keeps its master while every node is starved of CPU for 30 seconds", () =>
    within(36, (fleet) => {
      starve(fleet, 30_000, 1500)
      fleet.world.runFor(35_000)
      assert.strictEqual(fleet.epoch, 1)
    }))
})
