/** Counts the syncs and messages of a commit. A workflow's cost is mostly its commits. */
import { expect, it, onTestFinished } from "@effect/vitest"
import { encode, KvCluster, namespace } from "../../simulation/kv/KvCluster.ts"

const commits = 100

it("commits with one sync on each holder, and three requests", () => {
  const cluster = new KvCluster()
  onTestFinished(() => cluster.close())
  cluster.growTo(3)
  cluster.put(1, "key", "")
  const [, caller = 0] = cluster.settle()
  cluster.world.runFor(10_000)

  const countSyncs = () => cluster.running.reduce((sum, machine) => sum + cluster.machine(machine).storage.kv.syncs, 0)
  const before = { segments: cluster.net.counters.segments, syncs: countSyncs(), now: cluster.world.now }
  for (let i = 0; i < commits; i++) {
    const writes = ["a", "b", "c"].map((key) => ({ _tag: "Put", namespace, key, value: encode(`${i}`) } as const))
    const checks = [{ key: "absent", version: null }]
    expect(cluster.call(caller, { _tag: "Commit", namespace, checks, writes })._tag).toBe("Written")
  }

  // An idle cluster sends up to this many.
  const idle = 25.5 * (cluster.world.now - before.now) / 1000
  expect((countSyncs() - before.syncs) / commits).toBe(3)
  expect((cluster.net.counters.segments - before.segments - idle) / commits).toBeLessThan(6.2)
})
