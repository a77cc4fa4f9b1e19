/** Calls grouped functions that use the store at full load, through a round-robin load balancer. */
import * as Programs from "../../tools/Programs.ts"
import * as ProcessTree from "../functions/ProcessTree.ts"
import * as Goal from "../Goal.ts"
import { median } from "../Row.ts"
import { type Contestant, load, total } from "./Contestant.ts"
import { sum } from "./Figures.ts"
import * as Fleet from "./Fleet.ts"
import * as Shop from "./Shop.ts"
import * as ThreadUsage from "./ThreadUsage.ts"

export const defaults = { ...Shop.defaults, connections: 48, warmup: 10, seconds: 4, rounds: 3 }

type Options = typeof defaults

/** The CPU time per call, relative to the monolith's. */
const goals: Readonly<Record<string, number>> = { plain: 1.9, read: 2.8, write: 4.3 }

/** Returns the number of failed calls. */
const compare = async (subject: Contestant, baseline: Contestant, kind: string, options: Options): Promise<number> => {
  const queries = Array.from({ length: 5000 }, () => Shop.queryOf(kind))
  const both = (seconds: number) => Fleet.inTurn([subject, baseline], (_) => load(_, { ...options, seconds }, queries))

  const warmups = await both(options.warmup)
  const meter = ThreadUsage.start(subject.pids)
  const samples = (await Fleet.inTurn(Array(options.rounds).keys(), () => both(options.seconds))).flat()
  const usage = meter()

  const valuesOf = (wanted: Contestant, key: "micros" | "perSecond") =>
    samples.filter(({ contestant }) => contestant === wanted).map((sample) => sample[key])
  for (const contestant of [baseline, subject]) {
    const [micros, rate] = (["micros", "perSecond"] as const).map((key) => median(valuesOf(contestant, key)).toFixed(0))
    console.log(`${kind}, ${contestant.name}: ${micros} µs of CPU per call at ${rate} calls/s`)
  }
  const calls = options.seconds * sum(valuesOf(subject, "perSecond"))
  console.log(`  ${ThreadUsage.describe(ThreadUsage.divide(usage, calls))}`)

  const ratio = median(valuesOf(subject, "micros")) / median(valuesOf(baseline, "micros"))
  const goal = options.against === "monolith" ? goals[kind] : undefined
  const result = `${kind} costs ${ratio.toFixed(2)} times the baseline`
  if (goal === undefined) console.log(result)
  else Goal.report(`${result}, and may cost ${goal}`, ratio <= goal)
  return sum([...warmups, ...samples].map(({ failed }) => failed))
}

export const run = async (options: Options): Promise<boolean> => {
  Programs.need("wrk")
  const [subject, baseline] = await Shop.start(options)

  const earlier = Shop.countUpsets()
  const failed = sum(await Fleet.inTurn(options.kinds.split(","), (kind) => compare(subject, baseline, kind, options)))
  const upsets = Shop.countUpsets() - earlier

  for (const { name, pids } of [subject, baseline]) {
    console.log(`${name}: ${total(pids, ProcessTree.memory).toFixed(0)} MB`)
  }
  console.log(`${failed} calls failed; ${upsets} suspicions or changes of master`)
  return failed + upsets === 0
}
