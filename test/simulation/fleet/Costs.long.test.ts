/** Fails if a cost that the tiers should keep flat starts to grow with the cluster. */
import { assert, describe, it } from "@effect/vitest"
import * as Costs from "./Costs.ts"
import { Fleet } from "./Fleet.ts"

const names = ["idle", "deploy", "cold call", "job", "join", "failover"] as const

const costsAt = (size: number) => {
  const fleet = new Fleet()
  fleet.growTo(size)
  Costs.prepare(fleet)
  const costs = new Map(names.map((name) => [name, Costs.measure(fleet, name).costs]))
  fleet.close()
  return costs
}

describe("a cluster of 48 nodes, compared with one of 12", () => {
  it("costs a worker node the same, and the master and replicas about twice as much", () => {
    const [small, large] = [costsAt(12), costsAt(48)]
    const check = (name: typeof names[number], role: "master" | "replica" | "worker" | "caller", limit: number) => {
      for (const key of ["messages", "bytes", "connections"] as const) {
        const [before = NaN, after = NaN] = [small, large].map((costs) => costs.get(name)?.[role][key])
        assert.isAtMost(after / before, limit, `${name}: the ${key} of a ${role} grew from ${before} to ${after}`)
      }
    }
    for (const name of names) check(name, "worker", 1.5)
    for (const name of ["deploy", "cold call", "job"] as const) check(name, "caller", 1.5)
    // A new master has to hear from every node, so a failover is not included.
    for (const name of ["idle", "deploy"] as const) {
      check(name, "master", 3)
      check(name, "replica", 3)
    }
  })
})
