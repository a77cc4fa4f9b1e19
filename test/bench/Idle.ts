/** Measures each node's CPU usage in an idle five-node cluster. The control is the previous release.
 *
 * V8 is still compiling and releasing memory during the first minute. `--part settled` skips that period. */
import { setTimeout as sleep } from "node:timers/promises"
import { LocalCluster } from "../system/e2e/LocalCluster.ts"
import * as PreviousRelease from "../tools/PreviousRelease.ts"
import * as Builds from "./Builds.ts"
import * as ProcessTree from "./functions/ProcessTree.ts"
import { median, type Row, row } from "./Row.ts"

const size = 5
/** Time for the nodes to start their executors and discover each other. */
const settleMs = 15_000
const settledMs = 60_000
const measuredMs = 15_000

/** Returns each node's CPU usage as a percentage of one core. */
const measure = async (entry: string, restMs: number): Promise<ReadonlyArray<number>> => {
  const cluster = await LocalCluster.empty({ entry, plainEnv: true })
  const { nodes } = cluster
  try {
    for (let i = 1; i <= size; i++) {
      await cluster.add(`n${i}`, { join: nodes.slice(0, 1).map(({ gossip }) => gossip) })
    }
    await sleep(restMs)
    const before = nodes.map(({ pid }) => ProcessTree.threadTime(pid))
    const began = performance.now()
    await sleep(measuredMs)
    const took = performance.now() - began
    return nodes.map(({ pid }, i) => (ProcessTree.threadTime(pid) - (before[i] ?? 0)) / took / 10)
  } finally {
    await cluster.stop()
  }
}

export const run = async (
  progress: (line: string) => void,
  { part, runs = 3 }: { readonly runs?: number; readonly part?: string }
): Promise<ReadonlyArray<Row>> => {
  const restMs = part === "settled" ? settledMs : settleMs
  const [before, now]: readonly [Array<number>, Array<number>] = [[], []]
  const [old, present] = [Builds.recorded(), Builds.current()]
  const name = `release ${PreviousRelease.version}`
  for (let round = 1; round <= runs; round++) {
    before.push(...await measure(old, restMs))
    now.push(...await measure(present, restMs))
    progress(`round ${round}: ${name} ${median(before).toFixed(2)} %, this ${median(now).toFixed(2)} %`)
  }
  return [row("idle.one-of-five", "% of a core", now, { name, p50: median(before) })]
}
