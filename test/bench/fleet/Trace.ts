/** Replays a workload through a round-robin load balancer, and measures the delay that the cluster adds. */
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import * as ProcessTree from "../functions/ProcessTree.ts"
import * as Goal from "../Goal.ts"
import { quantile, sum, summarize, tally } from "./Figures.ts"
import * as Fleet from "./Fleet.ts"
import * as Workerd from "./Workerd.ts"
import * as Workload from "./Workload.ts"

export const defaults = {
  file: "",
  seed: 1,
  nodes: 3,
  group: "",
  from: 2,
  minutes: 5,
  warmup: 1,
  every: 1,
  fits: 1,
  isolation: "required",
  timers: "aligned",
  workerd: 0
}

type Result = Workload.Call & Fleet.Reply

const handler = ({ medianMs, name }: Workload.Target): string =>
  `async () => { await new Promise((r) => setTimeout(r, ${medianMs})); return new Response("${name}") }`

const replay = async (
  calls: ReadonlyArray<Workload.Call>,
  nodes: ReadonlyArray<number>
): Promise<ReadonlyArray<Result>> => {
  const began = performance.now()
  const pending: Array<Promise<Result>> = []
  for (const [index, call] of calls.entries()) {
    const wait = began + call.at - performance.now()
    if (wait > 1) await sleep(wait)
    const node = nodes[index % nodes.length] ?? 0
    pending.push(Fleet.request(node, `/function/${call.target.name}`).then((reply) => ({ ...reply, ...call })))
  }
  return Promise.all(pending)
}

const delays = (results: ReadonlyArray<Result>): Array<number> => results.map(({ ms, target }) => ms - target.medianMs)

/** Takes the upper median, so that a function with one cold and one warm call counts as slow. */
const waitOf = (results: ReadonlyArray<Result>): number =>
  Number(delays(results).sort((a, b) => a - b)[Math.floor(results.length / 2)])

const spread = (values: ReadonlyArray<number>): string =>
  [0.5, 0.9, 0.99, 1].map((q) => quantile(values, q).toFixed(0)).join(" / ")

const isBusy = ({ calls }: Workload.Target): boolean => calls.every((count) => count >= 10)

const isServed = ({ body, status, target }: Result): boolean => status === 200 && body === target.name

const waitsOf = (served: ReadonlyArray<Result>): ReadonlyArray<number> =>
  [...Map.groupBy(served, ({ target }) => target).values()].map(waitOf)

/** Replays the same calls in one workerd process, on the port of `node`. */
const runBaseline = async (
  node: number,
  { calls, fromMs, targets }: {
    readonly targets: ReadonlyArray<Workload.Target>
    readonly calls: ReadonlyArray<Workload.Call>
    readonly fromMs: number
  }
): Promise<void> => {
  const pid = await Workerd.start(
    node,
    new Map(targets.map((target) => [target.name, `export default { fetch: ${handler(target)} }`]))
  )
  const results = (await replay(calls, [node])).filter(({ at }) => at >= fromMs)
  const served = results.filter(isServed)
  console.log(
    `workerd: ${results.length - served.length} of ${results.length} calls failed;`,
    `the 90th percentile function waits ${quantile(waitsOf(served), 0.9).toFixed(0)} ms;`,
    `PSS ${ProcessTree.memoryOf(pid).toFixed(0)} MB`
  )
  process.kill(pid)
}

const report = (results: ReadonlyArray<Result>, fits: boolean, busyStarts: number): boolean => {
  const [served, failed] = [results.filter(isServed), results.filter((result) => !isServed(result))]
  const cold = served.filter(({ headers }) => headers["x-shoal-start"] !== "warm")
  const waited = served.filter(({ headers }) => headers["x-shoal-start-wait"] !== undefined)
  const busy = served.filter(({ target }) => isBusy(target))
  const waits = waitsOf(served)
  console.log(
    `added delay in ms, p50 / p90 / p99 / max: calls ${spread(delays(served))};`,
    `cold calls ${cold.length === 0 ? "none" : spread(delays(cold))}; functions' medians ${spread(waits)}`
  )
  console.log(`hops ${tally(served.map(({ headers }) => headers["x-shoal-hops"]))}`)
  console.log(
    `${waited.length} calls waited for a start; ${busyStarts} cold starts of the ${
      new Set(busy.map(({ target }) => target)).size
    }`,
    `functions that are called at least ten times in every minute, whose calls' delay is ${spread(delays(busy))}`
  )
  if (failed.length > 0) console.log(tally(failed.map(Fleet.describe)))
  console.log(
    `${failed.length} of ${results.length} calls failed; ${cold.length} cold;`,
    `the 90th percentile function waits ${quantile(waits, 0.9).toFixed(0)} ms`
  )
  if (fits) Goal.report("the 90th percentile function waits at most 100 ms", quantile(waits, 0.9) <= 100)
  return failed.length === 0 && busyStarts === 0
}

export const run = async (options: typeof defaults): Promise<boolean> => {
  const { every, file, from, group, isolation, seed, timers, warmup } = options
  const minutes = warmup + options.minutes
  const targets = Workload.select(file === "" ? Workload.generate(seed) : Workload.read(file), { every, from, minutes })
  if (targets.length === 0) throw new Error("no function is called in this window; change from, minutes or every")
  const nodes = [...Array(options.nodes).keys()]
  const instances = async () =>
    (await Fleet.inTurn(nodes, (node) => Fleet.metric(node, "shoal_gateway_instances"))).join(" ")
  const total = (read: (pid: number) => number): number => sum(Fleet.processes().map(read))

  const calls = Workload.schedule(targets, from + 1, timers === "aligned")
  if (options.workerd === 1) await runBaseline(nodes.length, { targets, calls, fromMs: warmup * 60_000 })
  console.log(`deploying ${targets.length} functions from ${file || `seed ${seed}`} on ${nodes.length} nodes`)
  await Fleet.inTurn(nodes, (node) => Fleet.start(node, isolation))
  const deploys = await Fleet.inTurn(
    targets,
    (target) => Fleet.deploy(target.name, `export default ${handler(target)}`, { group })
  )
  console.log(`deploys ${summarize(deploys)}; instances ${await instances()}; replaying ${minutes} min`)

  const busy = targets.filter(isBusy).map(({ name }) => name)
  const countBusyStarts = async () =>
    sum(
      await Fleet.inTurn(
        nodes,
        (node) => Fleet.metric(node, new RegExp(`^shoal_function_cold_starts_total.function="(?:${busy.join("|")})"`))
      )
    )
  const startsBefore = sleep(warmup * 60_000 - 500).then(countBusyStarts)
  const cpuBefore = total(ProcessTree.timeOf)
  const results = await replay(calls, nodes)
  console.log(
    `instances ${await instances()}; PSS ${total(ProcessTree.memoryOf).toFixed(0)} MB;`,
    `CPU ${((total(ProcessTree.timeOf) - cpuBefore) / 1000).toFixed(0)} s;`,
    `kernel kills ${sum(nodes.map(Fleet.kernelKills))}`
  )
  return report(
    results.filter(({ at }) => at >= warmup * 60_000),
    options.fits === 1,
    await countBusyStarts() - await startsBefore
  )
}
