/** Saturates many warm functions through a round-robin load balancer, and compares the CPU time per call with that of
 * one function and of workerd. The contestants take turns, so background noise affects them equally. */
import * as Programs from "../../tools/Programs.ts"
import * as ProcessTree from "../functions/ProcessTree.ts"
import * as Goal from "../Goal.ts"
import { type Contestant, load, type Sample, startCluster, startWorkerd, total, verify } from "./Contestant.ts"
import { quantile, sum } from "./Figures.ts"
import * as Fleet from "./Fleet.ts"
import * as Handlers from "./Handlers.ts"

/** `beside` is the entry point of another release, which runs the same functions without a group. */
export const defaults = {
  functions: 200,
  nodes: 1,
  group: "",
  handler: "trivial",
  isolation: "required",
  beside: "",
  connections: 48,
  warmup: 20,
  seconds: 5,
  rounds: 3
}

type Options = typeof defaults

/** The goals for the CPU time per call, relative to workerd's. */
const goals = { grouped: 0.67, separate: 1.8 }

export const run = async (options: Options): Promise<boolean> => {
  const { beside, functions, group, nodes } = options
  Programs.need("wrk")
  const codes = await Handlers.generate(options.handler, functions)
  const names = [...codes.keys()]
  const shoal = await startCluster("Shoal", codes, { ...options, entry: Fleet.cli, seed: 0 })
  const [workerd, direct] = await startWorkerd(codes)
  const baselines = beside === "" ? [workerd, direct] : [
    workerd,
    direct,
    await startCluster("the other release", codes, { ...options, entry: beside, group: "", seed: nodes + 1 })
  ]
  const contestants = [shoal, ...baselines]
  const verifyAll = async (): Promise<number> => sum(await Fleet.inTurn(contestants, (one) => verify(one, names)))
  const measureMemory = ({ emptyMb, pids }: Contestant): string =>
    ((total(pids, ProcessTree.memory) - emptyMb) / functions).toFixed(1)

  if (await verifyAll() > 0) return false
  const atRest = new Map(contestants.map((contestant) => [contestant, measureMemory(contestant)]))
  const warmups = await Fleet.inTurn(contestants, (one) => load(one, { ...options, seconds: options.warmup }))
  const samples: Array<Sample> = []
  for (let round = 0; round < options.rounds; round++) {
    for (const count of new Set([1, functions])) {
      samples.push(...await Fleet.inTurn(contestants, (one) => load(one, { ...options, functions: count })))
    }
  }

  const median = (contestant: Contestant, count: number, key: "micros" | "nodeMicros" | "perSecond"): number =>
    quantile(
      samples.filter((one) => one.contestant === contestant && one.functions === count).map((one) => one[key]),
      0.5
    )
  const describe = (contestant: Contestant, count: number): string =>
    `${median(contestant, count, "micros").toFixed(0)} µs of CPU per call` +
    (contestant === workerd || contestant === direct
      ? ""
      : ` (${median(contestant, count, "nodeMicros").toFixed(0)} in the nodes)`) +
    ` at ${median(contestant, count, "perSecond").toFixed(0)} calls/s`
  const compare = (baseline: Contestant, count: number): string =>
    (median(shoal, count, "micros") / median(baseline, count, "micros")).toFixed(2)
  for (const one of contestants) {
    console.log(`${one.name}: one function ${describe(one, 1)}; ${functions} functions ${describe(one, functions)}`)
    console.log(`  ${atRest.get(one)} MB per function at rest, and ${measureMemory(one)} MB after the load`)
  }
  for (const one of baselines) {
    console.log(
      `relative to ${one.name}, a call costs ${compare(one, 1)} with one function,`,
      `and ${compare(one, functions)} with ${functions}`
    )
  }
  const failed = sum([...warmups, ...samples].map((sample) => sample.failed)) + await verifyAll()
  console.log(
    `${await Fleet.countWarm()} functions are warm; ${failed} calls failed;`,
    `kernel kills ${sum(shoal.nodes.map(Fleet.kernelKills))}`
  )
  const goal = group === "" ? goals.separate : goals.grouped
  Goal.report(
    `at most ${goal} of routed workerd's CPU time per call with all functions`,
    median(shoal, functions, "micros") <= goal * median(workerd, functions, "micros")
  )
  return failed === 0
}
