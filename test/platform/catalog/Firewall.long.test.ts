import { afterEach, beforeEach, expect, it } from "@effect/vitest"
import { KvCluster } from "../../simulation/kv/KvCluster.ts"
import { addressesOf } from "../../simulation/lifecycle/SimMachine.ts"

let cluster: KvCluster

beforeEach(() => {
  cluster = new KvCluster()
  cluster.growTo(3)
  cluster.world.runFor(2000)
})
afterEach(() => cluster.close())

const rejectAll = (): void => {
  const addresses = cluster.running.flatMap(addressesOf)
  for (const a of addresses) for (const b of addresses) if (a < b) cluster.net.reject(a, b)
}

it("does not deploy to one disk while the other nodes answer pings", () => {
  rejectAll()
  expect(() => cluster.deploy(1, "shop", "1")).toThrow("check its firewall")

  cluster.world.runFor(2500)
  for (const machine of [2, 3]) {
    cluster.setPaused(machine, true)
    cluster.world.after(700, () => cluster.setPaused(machine, false))
  }
  expect(() => cluster.deploy(1, "shop", "1")).toThrow("check its firewall")
  cluster.world.runFor(1000)
  cluster.heal()
  cluster.deploy(1, "shop", "1")
})

it("waits for less than a probe's timeout to deploy without nodes that have crashed", () => {
  cluster.crash([2, 3])
  const began = cluster.world.now
  cluster.deploy(1, "shop", "1")
  expect(cluster.world.now - began).toBeLessThan(600)
})

it("does not let a key-value holder write alone while the others answer pings", () => {
  cluster.put(1, "key", "1")
  cluster.settle()
  cluster.world.runFor(2000)
  rejectAll()
  expect(cluster.put(1, "key", "2")).toMatchObject({ reason: "unavailable" })
})
