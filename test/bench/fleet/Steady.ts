/** Calls random functions at an everyday rate, at which nothing is batched and little is optimized. Idle CPU time is
 * subtracted. */
import { setTimeout as sleep } from "node:timers/promises"
import * as ProcessTree from "../functions/ProcessTree.ts"
import { type Contestant, total } from "./Contestant.ts"
import { quantile } from "./Figures.ts"
import * as Fleet from "./Fleet.ts"

interface Options extends Readonly<Record<"functions" | "rate" | "seconds" | "settle", number>> {
  readonly query: () => string
  readonly isRight: (name: string, body: string) => boolean
}

type Target = Omit<Contestant, "emptyMb">

/** Returns the latency of each call, or `Infinity` if its response was wrong. */
export const visit = async (
  nodes: ReadonlyArray<number>,
  { functions, isRight, query, rate, seconds }: Options
): Promise<Array<number>> => {
  const began = performance.now()
  const calls: Array<Promise<number>> = []
  for (let count = 0; count < rate * seconds; count++) {
    await sleep(Math.max(0, began + 1000 * count / rate - performance.now()))
    const name = `f${Math.floor(functions * Math.random())}`
    const reply = Fleet.request(nodes[count % nodes.length] ?? 0, `/function/${name}?${query()}`)
    calls.push(reply.then(({ body, ms }) => isRight(name, body) ? ms : Infinity))
  }
  return Promise.all(calls)
}

const measure = async ({ name, nodes, pids }: Target, phase: number, options: Options) => {
  const clock = (): number => total(pids, ProcessTree.threadTime)
  await visit(nodes, { ...options, seconds: options.settle })
  const began = clock()
  // Reading the clocks takes a while, and must not move the contestants' calls together.
  const periodMs = 1000 / options.rate
  await sleep(200 + periodMs * phase - performance.now() % periodMs)
  const times = await visit(nodes, options)
  const busy = clock() - began

  await sleep(2000)
  const rested = clock()
  await sleep(1000 * options.seconds)
  const idle = clock() - rested

  const micros = (busy - idle) / times.length
  const ms = quantile(times, 0.5)
  console.log(
    `${name}: ${micros.toFixed(0)} µs of CPU per call; p50 ${ms.toFixed(2)} ms, p99 ${
      quantile(times, 0.99).toFixed(1)
    } ms;`,
    `idle, ${(idle / options.seconds / 1e4).toFixed(1)}% of a core`
  )
  return { micros, ms, failed: times.filter((time) => time === Infinity).length }
}

/** Measures two contestants at the same time, with their calls interleaved. */
export const compare = (first: Target, second: Target, options: Options) =>
  Promise.all([measure(first, 1, options), measure(second, 1.5, options)])
