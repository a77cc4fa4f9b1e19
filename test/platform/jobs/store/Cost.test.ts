/** Counts the requests and the synced commits of a job on three nodes. */
import { assert, describe, it } from "@effect/vitest"
import { SimCluster } from "./SimCluster.ts"

const jobs = 20

const start = () => {
  const cluster = new SimCluster({ seed: 1, runMs: 1 })
  for (const id of ["n1", "n2", "n3"]) cluster.start(id)
  cluster.world.runFor(1000)
  return cluster
}

const enqueue = (cluster: SimCluster, id: string) =>
  cluster.run("n1", (store) => store.enqueue({ name: "work", id, element: id, isCustomId: false }))

const measure = () => {
  const cluster = start()
  enqueue(cluster, "first")
  cluster.world.runFor(6000)

  const { requests, syncs } = cluster
  for (let i = 0; i < jobs; i++) {
    enqueue(cluster, `job-${i}`)
    cluster.world.runFor(200)
  }
  const states = [...cluster.tables.values()].map((table) => table.get(`job-${jobs - 1}`)?.state)
  assert.deepStrictEqual(states, ["succeeded", "succeeded", "succeeded"])
  return { requests: (cluster.requests - requests) / jobs, syncs: (cluster.syncs - syncs) / jobs }
}

describe("a job", () => {
  it("sends its copies with its claim, and then its completion", () => {
    const { requests, syncs } = measure()
    assert.isAtMost(requests, 4)
    assert.isAtMost(syncs, 5)
  })

  it("sends its completion at once, so that a crash soon afterward does not repeat it", () => {
    const cluster = start()
    enqueue(cluster, "last")
    cluster.world.runFor(60)
    cluster.kill("n1")
    cluster.world.runFor(60_000)
    assert.strictEqual(cluster.runs.get("last"), 1)
  })
})
