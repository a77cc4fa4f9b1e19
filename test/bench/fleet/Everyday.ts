/** Measures a cluster that is not busy: each thread's CPU time and wakeups, when idle and at an everyday rate, and the
 * memory of each kind of process. */
import { spawn } from "node:child_process"
import { once } from "node:events"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import * as Programs from "../../tools/Programs.ts"
import * as ProcessTree from "../functions/ProcessTree.ts"
import * as Goal from "../Goal.ts"
import { type Contestant, load } from "./Contestant.ts"
import { quantile, sum } from "./Figures.ts"
import * as Fleet from "./Fleet.ts"
import * as Shop from "./Shop.ts"
import * as Steady from "./Steady.ts"
import * as ThreadUsage from "./ThreadUsage.ts"

/** V8 optimizes the paths of a call during `preload` and `settle`, and shrinks the heaps during `rest`. All times are
 * in seconds. */
export const defaults = { ...Shop.defaults, rate: 40, preload: 0, settle: 60, warmup: 10, seconds: 15, rest: 30 }

type Options = typeof defaults

interface Round {
  /** Per second. */
  readonly usage: ThreadUsage.Usage
  readonly latencies: ReadonlyArray<number>
}

/** All CPU time relative to the baseline's, by baseline. */
const goals: Readonly<Record<string, Readonly<Record<string, number>>>> = {
  workerd: { plain: 1.5, read: 1.1 },
  monolith: { plain: 7, read: 5 }
}

/** Calls the contestants in turn, or leaves them idle. Returns each one's latencies. */
const visit = (all: ReadonlyArray<Contestant>, kind: string, options: Options): Promise<Array<Array<number>>> =>
  Promise.all(all.map(async ({ nodes }, turn) => {
    if (kind === "idle") return await sleep(1000 * options.seconds, [])
    await sleep(1000 * turn / all.length / options.rate)
    const isRight = (name: string, body: string) => body.startsWith(`{"name":"${name}"`)
    return await Steady.visit(nodes, { ...options, query: () => Shop.queryOf(kind), isRight })
  }))

/** Calls each contestant at full load, since a process with one function would need hours to warm up at `rate`. Returns
 * the number of failed calls. */
const preload = async (all: ReadonlyArray<Contestant>, options: Options): Promise<number> => {
  if (options.preload === 0) return 0
  Programs.need("wrk")

  const kinds = options.kinds.split(",")
  const queries = Array.from({ length: 5000 }, (_, at) => Shop.queryOf(kinds[at % kinds.length] ?? ""))
  const settings = { connections: 48, functions: options.functions, seconds: options.preload }
  const samples = await Fleet.inTurn(all, (contestant) => load(contestant, settings, queries))
  return sum(samples.map(({ failed }) => failed))
}

const measure = async (all: ReadonlyArray<Contestant>, kind: string, options: Options): Promise<Array<Round>> => {
  const meters = all.map(({ pids }) => ThreadUsage.start(pids))
  const began = performance.now()
  const latencies = await visit(all, kind, options)
  const seconds = (performance.now() - began) / 1000
  const rounds = meters.map((meter, at) => ({
    usage: ThreadUsage.divide(meter(), seconds),
    latencies: latencies[at] ?? []
  }))

  const profiler = process.env["PROFILE"]
  if (profiler === undefined) return rounds
  const child = spawn("sh", ["-c", profiler], { env: { ...process.env, KIND: kind }, stdio: "inherit" })
  await Promise.all([visit(all, kind, options), once(child, "exit")])
  return rounds
}

const describeMemory = ({ name, pids }: Contestant): string => {
  const all = pids.flatMap(ProcessTree.pids)
  const mbOf = (some: ReadonlyArray<number>) => sum(some.map(ProcessTree.memoryOf)).toFixed(0)
  const roles = [...Map.groupBy(all, (pid) => ThreadUsage.roleOf(pid, pids))]
  const parts = roles.map(([role, some]) => `${some.length} × ${role} ${mbOf(some)}`)
  return `memory, ${name}: ${mbOf(all)} MB; ${parts.join(", ")}`
}

const shareOf = (usage: ThreadUsage.Usage): string =>
  `${(ThreadUsage.total(usage, "micros") / 1e4).toFixed(1)}% of a core`

const describeIdle = ({ usage }: Round): string => {
  const wakeups = ThreadUsage.total(usage, "wakeups").toFixed(0)
  return `${shareOf(usage)} and ${wakeups} wakeups a second; ${ThreadUsage.describe(usage)}`
}

const describeCalls = ({ latencies, usage }: Round, idle: Round, rate: number): string => {
  const perCall = ThreadUsage.divide(ThreadUsage.subtract(usage, idle.usage), rate)
  const micros = ThreadUsage.total(perCall, "micros").toFixed(0)
  const wakeups = ThreadUsage.total(perCall, "wakeups").toFixed(1)
  const waits = [0.5, 0.99].map((q) => quantile(latencies, q).toFixed(1)).join(" and ")
  return `${shareOf(usage)}; a call adds ${micros} µs and ${wakeups} wakeups; p50 and p99 ${waits} ms; ` +
    ThreadUsage.describe(perCall)
}

const reportRatio = (kind: string, rounds: ReadonlyArray<Round>, { against }: Options): void => {
  const [ours = 0, theirs = 0] = rounds.map(({ usage }) => ThreadUsage.total(usage, "micros"))
  const result = `with idle time, ${kind} costs ${(ours / theirs).toFixed(2)} times the baseline`
  const goal = goals[against]?.[kind]
  if (goal === undefined) console.log(result)
  else Goal.report(`${result}, and may cost ${goal}`, ours / theirs <= goal)
}

export const run = async (options: Options): Promise<boolean> => {
  const all = await Shop.start(options)
  const kinds = options.kinds.split(",")
  const earlier = Shop.countUpsets()

  const failedEarly = await preload(all, options)
  await visit(all, kinds.at(-1) ?? "", { ...options, seconds: options.settle })
  const results = await Fleet.inTurn(kinds, async (kind) => {
    await visit(all, kind, { ...options, seconds: options.warmup })
    return { kind, rounds: await measure(all, kind, options) }
  })
  for (const contestant of all) console.log(describeMemory(contestant))

  await sleep(1000 * options.rest)
  const idle = await measure(all, "idle", options)
  idle.forEach((round, at) => console.log(`idle, ${all[at]?.name}: ${describeIdle(round)}`))
  for (const { kind, rounds } of results) {
    rounds.forEach((round, at) =>
      console.log(`${kind}, ${all[at]?.name}: ${describeCalls(round, idle[at] ?? round, options.rate)}`)
    )
    reportRatio(kind, rounds, options)
  }

  const latencies = results.flatMap(({ rounds }) => rounds).flatMap((round) => round.latencies)
  const failed = failedEarly + latencies.filter((ms) => ms === Infinity).length
  const upsets = Shop.countUpsets() - earlier
  console.log(`${failed} calls failed; ${upsets} suspicions or changes of master`)
  return failed + upsets === 0
}
