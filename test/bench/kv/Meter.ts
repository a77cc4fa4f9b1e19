/** Measures the CPU time per operation in all of a store's processes, in interleaved rounds. */
import * as Fs from "node:fs"
import * as KernelFiles from "../../../src/os/process/KernelFiles.ts"
import { sum } from "../fleet/Figures.ts"
import * as Fleet from "../fleet/Fleet.ts"
import * as ProcessTree from "../functions/ProcessTree.ts"
import { median } from "../Row.ts"
import * as Store from "./Store.ts"

export interface Contestant {
  readonly name: string
  /** The nodes that run the callers. */
  readonly nodes: ReadonlyArray<number>
  readonly keys: number
  /** Returns the CPU time of each part so far, in microseconds. */
  readonly clocks: () => Readonly<Record<string, number>>
}

export type Options = Record<"callers" | "rounds" | "seconds", number>

/** Returns the median CPU time per operation, in all parts or in one. */
export type Costs = (contestant: Contestant, part?: string) => number

export const treeMicros = (pids: ReadonlyArray<number>): number => 1000 * sum(pids.map(ProcessTree.processTime))

/** Splits the nodes' CPU time by thread. Their child processes are the sandboxes. With `isExact`, it omits the threads that
 * have exited, but is not rounded to 10 ms. */
export const clocksOf = (nodes: ReadonlyArray<number>, { isExact = false } = {}): Contestant["clocks"] => {
  const pids = nodes.flatMap(Fleet.pidsOf)
  const micros = (threads: ReadonlyArray<string>): number =>
    sum(threads.map((thread) => Number(KernelFiles.read(`${thread}/schedstat`).split(" ")[0]))) / 1000
  return () => {
    const threads = pids.flatMap((pid) => Fs.globSync(`/proc/${pid}/task/*`))
    const own = isExact ? micros(threads) : 1000 * sum(pids.map(ProcessTree.timeOf))
    const main = micros(pids.map((pid) => `/proc/${pid}/task/${pid}`))
    const named = (name: string) => micros(threads.filter((_) => KernelFiles.read(`${_}/comm`).startsWith(name)))
    const database = named("kv")
    const gateway = named("gateway")
    const v8 = named("node-V8Worker")
    return {
      callers: (isExact ? sum(pids.map(ProcessTree.threadTime)) : treeMicros(pids)) - own,
      "main threads": main,
      "database threads": database,
      "gateway threads": gateway,
      "V8 threads": v8,
      "other threads": own - main - database - gateway - v8
    }
  }
}

/** Returns the CPU time of each part since `before`, divided by `count`. */
export const since = (clocks: Contestant["clocks"], before: ReturnType<Contestant["clocks"]>, count: number) =>
  new Map(Object.entries(clocks()).map(([part, now]) => [part, (now - (before[part] ?? 0)) / count]))

export const sample = async (contestant: Contestant, task: string, { callers, seconds }: Options) => {
  const { clocks, keys, nodes } = contestant
  // workerd closes the connection after a long call.
  await Store.awaitInstances(nodes)
  const before = clocks()
  const began = performance.now()
  const calls = nodes.map((node, index) =>
    Store.call(node, { task, keys, seconds, callers: Math.floor((callers + index) / nodes.length) })
  )
  const count = sum(await Promise.all(calls))
  const perSecond = 1000 * count / (performance.now() - began)
  const parts = since(clocks, before, count)
  return { contestant, perSecond, parts, micros: sum([...parts.values()]) }
}

/** Warms up for two rounds, and then prints the medians of all rounds. */
export const compare = async (all: ReadonlyArray<Contestant>, task: string, options: Options): Promise<Costs> => {
  for (const contestant of [...all, ...all]) await sample(contestant, task, options)
  const turns = Array.from({ length: options.rounds }, (_, round) => round % 2 === 0 ? all : all.toReversed()).flat()
  const samples = await Fleet.inTurn(turns, (contestant) => sample(contestant, task, options))
  const samplesOf = (contestant: Contestant) => samples.filter((each) => each.contestant === contestant)
  const costOf: Costs = (contestant, part) =>
    median(samplesOf(contestant).map(({ micros, parts }) => part === undefined ? micros : parts.get(part) ?? 0))
  for (const contestant of all) {
    const own = samplesOf(contestant)
    const parts = Object.keys(contestant.clocks()).map((part) => `${part} ${costOf(contestant, part).toFixed(1)}`)
    console.log(
      `${task}, ${contestant.name}: ${costOf(contestant).toFixed(1)} µs (${parts.join(", ")}),`,
      `${median(own.map(({ perSecond }) => perSecond)).toFixed(0)}/s;`,
      `rounds: ${own.map(({ micros }) => micros.toFixed(0)).join(" ")}`
    )
  }
  return costOf
}
