/** Counts failed calls during planned changes, each on a new cluster. Four functions share a counter, and two of them
 * run in a group. Only a refused connection is retried, as a load balancer would. */
import { setTimeout as sleep } from "node:timers/promises"
import { Cluster } from "../fleet/Cluster.ts"
import * as Fleet from "../fleet/Fleet.ts"
import * as Goal from "../Goal.ts"
import { median } from "../Row.ts"
import * as Ballast from "./Ballast.ts"
import { type Caller, Counter } from "./Counter.ts"
import * as Store from "./Store.ts"

/** A driver's name stands for an upgrade, of one node if it ends in `-single`. `keys` other keys must survive. `from`
 * is the release that the nodes start with. */
export const defaults = {
  steps: "restart,processes,in-place,processes-single,in-place-single,replace",
  rounds: 1,
  callers: 8,
  keys: 10_000,
  from: "current"
}

const names = [Store.name, "second", "grouped-1", "grouped-2"]

/** Returns the fewest complete copies with which the store accepted writes during a change. */
const countCopies = async (cluster: Cluster, change: Promise<void>): Promise<number> => {
  const ended = change.then(() => true)
  let fewest = Infinity
  for (let turn = 0; !(await Promise.race([ended, sleep(200)])); turn++) {
    // A node that is restarting cannot tell.
    const status = await Store.status(cluster.nodes[turn % cluster.nodes.length] ?? 0).catch(() => undefined)
    if (status?.obstacle !== null || status.holders.length === 0) continue
    fewest = Math.min(fewest, status.holders.filter(({ state }) => state === "primary" || state === "current").length)
  }
  return fewest
}

const change = async (step: string, { callers, from, keys }: typeof defaults): Promise<number> => {
  const action = step === "restart" || step === "replace" ? step : "upgrade"
  const checked = Math.min(keys, defaults.keys)
  const nodes = step.endsWith("-single") ? 1 : 3
  const driver = step.startsWith("processes") ? "processes" : "in-place"
  const cluster = await Cluster.start({
    steps: action,
    nodes,
    driver,
    isolation: "required",
    root: 0,
    entry: Store.entryOf(from)
  })
  for (const name of names) await Store.deploy(0, name, nodes, name.startsWith("grouped") ? "group" : undefined)
  await Store.awaitInstances(cluster.nodes)
  await Store.sweep(0, "fill", checked)
  await Store.awaitHolders(cluster.nodes)
  if (keys > checked) {
    await Store.kill(cluster.nodes)
    Ballast.add(cluster.nodes, keys - checked)
    await cluster.revive()
    await Store.awaitHolders(cluster.nodes)
    await Store.awaitInstances(cluster.nodes)
    await Store.awaitVerified(0)
  }

  const toCaller = (index: number): Caller => (task) =>
    cluster.call(names[index % names.length] ?? "", { body: JSON.stringify(task) })
  const counter = new Counter(Array.from(Array(callers).keys(), toCaller))
  await counter.advance()
  const began = performance.now()
  const fewest = await countCopies(cluster, cluster[action]())
  if (nodes > 1) Goal.report(`${step} keeps two complete copies (${fewest})`, fewest >= 2)
  const pauseMs = await counter.finish(`${step} (${((performance.now() - began) / 1000).toFixed(0)} s)`, cluster.nodes)

  await Store.awaitHolders(cluster.nodes)
  await Store.awaitInstances(cluster.nodes)
  for (const node of cluster.nodes) await Store.sweep(node, "verify", checked)
  if (keys > checked) await Promise.all(cluster.nodes.map((node) => Ballast.verify(node, keys - checked)))
  await Store.discard()
  return pauseMs
}

export const run = async (options: typeof defaults): Promise<void> => {
  for (const step of options.steps.split(",")) {
    const pauses = await Fleet.inTurn(Array(options.rounds).keys(), () => change(step, options))
    if (pauses.length > 1) console.log(`${step}: median pause ${median(pauses).toFixed(0)} ms`)
  }
}
