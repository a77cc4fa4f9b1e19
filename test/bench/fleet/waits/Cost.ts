/** Measures a wait in elapsed time and in the CPU time of every process but the benchmark. */
import * as Os from "node:os"
import process from "node:process"
import * as ProcessTree from "../../functions/ProcessTree.ts"
import * as Goal from "../../Goal.ts"
import { median } from "../../Row.ts"
import * as Fleet from "../Fleet.ts"

export interface Cost {
  readonly ms: number
  readonly cpuMs: number
}

export interface Series {
  readonly name: string
  readonly costs: ReadonlyArray<Cost>
}

const cpuTime = (): number => {
  const { system, user } = process.cpuUsage()
  return ProcessTree.processTime(1) - (system + user) / 1000
}

export const of = async (wait: () => Promise<unknown>): Promise<Cost> => {
  const cpuBefore = cpuTime()
  const began = performance.now()
  await wait()
  return { ms: performance.now() - began, cpuMs: cpuTime() - cpuBefore }
}

/** Runs each contestant once a round. The order alternates, so that noise affects them equally. */
export const inRounds = async <A extends { readonly name: string }, B>(
  contestants: ReadonlyArray<A>,
  rounds: number,
  measure: (contestant: A) => Promise<B>
): Promise<ReadonlyArray<{ readonly name: string; readonly costs: ReadonlyArray<B> }>> => {
  const results = contestants.map((contestant) => ({ contestant, costs: new Array<B>() }))
  for (let round = 0; round < rounds; round++) {
    const order = round % 2 === 0 ? results : results.toReversed()
    await Fleet.inTurn(order, async ({ contestant, costs }) => costs.push(await measure(contestant)))
  }
  return results.map(({ contestant: { name }, costs }) => ({ name, costs }))
}

const medianOf = ({ costs }: Series, key: keyof Cost): number => median(costs.map((cost) => cost[key]))

/** Prints each series. `goal` is the most CPU time that the first may take, as a multiple of the second's. */
export const report = (wait: string, all: ReadonlyArray<Series>, goal?: number): void => {
  console.log(`${wait} (load ${Os.loadavg()[0]?.toFixed(1)})`)
  for (const series of all) {
    const [cpuMs, ms] = [medianOf(series, "cpuMs").toFixed(0), medianOf(series, "ms").toFixed(0)]
    const samples = series.costs.map((cost) => cost.cpuMs.toFixed(0)).join(" ")
    console.log(`  ${series.name}: ${cpuMs} ms of CPU time (${samples}), ${ms} ms elapsed`)
  }

  const [own, control] = all
  if (own === undefined || control === undefined || goal === undefined) return
  const ratio = medianOf(own, "cpuMs") / medianOf(control, "cpuMs")
  Goal.report(`${wait}: at most ${goal} times ${control.name} (measured ${ratio.toFixed(2)})`, ratio <= goal)
}
