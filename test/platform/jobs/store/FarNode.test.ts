import { assert, describe, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import { SimCluster } from "./SimCluster.ts"

/** Enqueues ten jobs through `n1`, and returns the holders and the virtual time of the last one. */
const enqueueSeveral = (size: number, far: string) => {
  const cluster = new SimCluster({ seed: 1, far })
  for (let i = 1; i <= size; i++) cluster.start(`n${i}`)
  cluster.world.runFor(1000)
  let began = 0
  for (let i = 0; i < 10; i++) {
    began = cluster.world.now
    const job = { name: "work", id: `job-${i}`, element: i, isCustomId: false, delay: Duration.hours(1) }
    cluster.run("n1", (store) => store.enqueue(job))
  }
  return { holders: cluster.holdersOf("job-9"), tookMs: cluster.world.now - began }
}

describe("a far node", () => {
  it.each(["n2", "n3", "n4"])("does not slow enqueues if three nodes are near each other: %s", (far) => {
    const { holders, tookMs } = enqueueSeveral(4, far)
    assert.deepStrictEqual(holders, ["n1", "n2", "n3", "n4"].filter((id) => id !== far))
    assert.isBelow(tookMs, 100)
  })

  it("holds the third copy if no other node can", () => {
    assert.deepStrictEqual(enqueueSeveral(3, "n3").holders, ["n1", "n2", "n3"])
  })
})
