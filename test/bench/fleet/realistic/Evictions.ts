/** Counts evictions during a step. A node's counter starts over when its process is replaced, so it is sampled, and the
 * result is a lower bound. */
import { setTimeout as sleep } from "node:timers/promises"
import type { Cluster } from "../Cluster.ts"
import { sum } from "../Figures.ts"
import * as Fleet from "../Fleet.ts"

const sampleMs = 2000

/** A step replaces a node at most once. Later drops are ignored, because both processes may answer for a while. */
const increase = (samples: ReadonlyArray<number>): number => {
  const beforeReset = samples.find((count, index) => count > (samples[index + 1] ?? count)) ?? 0
  return beforeReset + (samples.at(-1) ?? 0) - (samples[0] ?? 0)
}

export const during = async (cluster: Cluster, step: () => Promise<void>): Promise<number> => {
  const samples = new Map<number, Array<number>>()
  const sample = () =>
    Fleet.inTurn(cluster.nodes, async (node) => {
      const { body, status } = await Fleet.admin(node, "/metrics")
      // The node is being restarted.
      if (status !== 200) return
      const counts = Array.from(
        body.matchAll(/^shoal_function_evictions_total\S* (\d+)$/gm),
        ([, count]) => Number(count)
      )
      samples.set(node, [...samples.get(node) ?? [], sum(counts)])
    })
  await sample()
  const done = step().then(() => true)
  while (!await Promise.race([done, sleep(sampleMs, false)])) await sample()
  await sample()
  return sum(Array.from(samples.values(), increase))
}
