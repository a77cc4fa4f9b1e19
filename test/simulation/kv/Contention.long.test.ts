/** Runs real bindings against simulated nodes, with 32 callers that keep moving money between the same two keys. */
import { describe, expect, it } from "@effect/vitest"
import type { Run } from "../../../src/sdk/kv/Client.ts"
import * as Commits from "../../../src/sdk/kv/Commits.ts"
import * as TestBinding from "../../sdk/kv/TestBinding.ts"
import { KvCluster, namespace } from "./KvCluster.ts"
import * as Microtasks from "./Microtasks.ts"

interface Scenario {
  /** Each instance's distance from its node, one way. The callers are divided evenly among the instances. */
  readonly distancesMs: ReadonlyArray<number>
  /** The latency between the nodes, one way. */
  readonly latencyMs?: number
  readonly cacheTtl?: number
}

const callers = 32
const durationMs = 10_000

const makeBinding = (cluster: KvCluster, machine: number, distanceMs: number) => {
  const { world } = cluster
  const travel = (job: () => void) => world.after(distanceMs + 0.05, () => Microtasks.run(job))
  const run: Run = (head, value) =>
    new Promise((resolve) => {
      const operation = Commits.assemble(head, value, () => world.now)
      if (operation._tag === "Failure") return resolve(operation)
      travel(() => cluster.post(machine, operation, (result) => travel(() => resolve(result))))
    })
  return TestBinding.make(namespace, run, () => world.now)
}

const simulate = (seed: number, { cacheTtl, distancesMs, latencyMs }: Scenario) => {
  const cluster = new KvCluster(seed)
  const { world } = cluster
  cluster.growTo(4)
  cluster.put(1, "a", "0")
  const holders = cluster.settle()
  if (latencyMs !== undefined) cluster.net.conditions.latency = [latencyMs, latencyMs + 1]
  using _ = Microtasks.useTimers(world)

  // The first instance is beside the primary, and the fourth is on a node without a copy.
  const machines = [...new Set([...holders, ...cluster.running])]
  const bindings = distancesMs.map((ms, index) => makeBinding(cluster, machines[index % machines.length] ?? 0, ms))
  const endAt = world.now + durationMs
  const errors: Array<unknown> = []
  const counts: Array<number> = []
  let longestMs = 0

  const call = async (binding: ReturnType<typeof makeBinding>): Promise<void> => {
    let count = 0
    while (world.now < endAt && errors.length === 0) {
      const began = world.now
      const transfer = binding.transaction(async (tx) => {
        const [a, b] = [await tx.get("a", { cacheTtl }), await tx.get("b", { cacheTtl })]
        tx.put("a", String(Number(a) - 1))
        tx.put("b", String(Number(b) + 1))
      })
      await transfer.then(() => count++, (error) => errors.push(error))
      longestMs = Math.max(longestMs, world.now - began)
    }
    counts.push(count)
  }
  for (const binding of bindings) {
    for (let left = callers / bindings.length; left > 0; left--) Microtasks.run(() => void call(binding))
  }
  cluster.until("finish the transactions", () => counts.length === callers)

  const balances = ["a", "b"].map((key) => Number(cluster.get(1, key)))
  cluster.close()
  return { errors, counts, longestMs, balances }
}

describe("32 transactions on two keys", () => {
  // Each row has the fewest transactions that must finish, and the longest that one may take.
  it.each<[string, Scenario, number, number]>([
    ["in one instance", { distancesMs: [0] }, 20_000, 100],
    ["on four nodes", { distancesMs: [0, 0, 0, 0] }, 1500, 500],
    ["on four nodes that reuse their last commits", { distancesMs: [0, 0, 0, 0], cacheTtl: 60 }, 1500, 500],
    ["in an instance each", { distancesMs: Array(callers).fill(0) }, 200, 3000],
    ["on four nodes, of which one is 20 ms away", { distancesMs: [0, 0, 0, 20] }, 1000, 1500],
    [
      "in an instance each, of which one is 20 ms away",
      { distancesMs: [...Array(callers - 1).fill(0), 20] },
      200,
      3000
    ],
    ["on four nodes that are all 20 ms apart", { distancesMs: [0, 0, 0, 0], latencyMs: 20 }, 400, 2500]
  ])("neither fail nor starve %s", async (_, scenario, minTotal, maxMs) => {
    const { balances, counts, errors, longestMs } = await Microtasks.enter(() => simulate(1, scenario))
    const total = counts.reduce((sum, count) => sum + count)

    expect(errors).toEqual([])
    expect(balances).toEqual([-total, total])
    expect(total).toBeGreaterThan(minTotal)
    expect(longestMs).toBeLessThan(maxMs)
  })
})
