/** Counts failed calls during planned changes, each on a new cluster. Four functions share a counter, and two of them
 * run in a group. Only a refused connection is retried, as a load balancer would. */
import { Cluster } from "../fleet/Cluster.ts"
import * as Fleet from "../fleet/Fleet.ts"
import { median } from "../Row.ts"
import { type Caller, Counter } from "./Counter.ts"
import * as Store from "./Store.ts"

/** A driver's name stands for an upgrade, of one node if it ends in `-single`. `keys` other keys must survive. */
export const defaults = {
  steps: "restart,processes,in-place,processes-single,in-place-single,replace",
  rounds: 1,
  callers: 8,
  keys: 10_000
}

const names = [Store.name, "second", "grouped-1", "grouped-2"]

const change = async (step: string, { callers, keys }: typeof defaults): Promise<number> => {
  const action = step === "restart" || step === "replace" ? step : "upgrade"
  const nodes = step.endsWith("-single") ? 1 : 3
  const driver = step.startsWith("processes") ? "processes" : "in-place"
  const cluster = await Cluster.start({ steps: action, nodes, driver, isolation: "required", root: 0 })
  for (const name of names) await Store.deploy(0, name, nodes, name.startsWith("grouped") ? "group" : undefined)
  await Store.awaitInstances(cluster.nodes)
  await Store.sweep(0, "fill", keys)
  await Store.awaitHolders(cluster.nodes)

  const toCaller = (index: number): Caller => (task) =>
    cluster.call(names[index % names.length] ?? "", { body: JSON.stringify(task) })
  const counter = new Counter(Array.from(Array(callers).keys(), toCaller))
  await counter.advance()
  const began = performance.now()
  await cluster[action]()
  const pauseMs = await counter.finish(`${step} (${((performance.now() - began) / 1000).toFixed(0)} s)`, cluster.nodes)

  await Store.awaitHolders(cluster.nodes)
  await Store.awaitInstances(cluster.nodes)
  for (const node of cluster.nodes) await Store.sweep(node, "verify", keys)
  await Store.discard()
  return pauseMs
}

export const run = async (options: typeof defaults): Promise<void> => {
  for (const step of options.steps.split(",")) {
    const pauses = await Fleet.inTurn(Array(options.rounds).keys(), () => change(step, options))
    if (pauses.length > 1) console.log(`${step}: median pause ${median(pauses).toFixed(0)} ms`)
  }
}
