/** Measures a grouped call at an everyday rate, at which nothing is batched and little is optimized. The baseline is the
 * same handlers in workerd, behind a routing Worker. Idle CPU time is subtracted. */
import { spawn } from "node:child_process"
import { setTimeout as sleep } from "node:timers/promises"
import * as ProcessTree from "../functions/ProcessTree.ts"
import * as Goal from "../Goal.ts"
import { total } from "./Contestant.ts"
import { quantile } from "./Figures.ts"
import * as Fleet from "./Fleet.ts"
import * as Workerd from "./Workerd.ts"

/** `neighbors` is the number of other busy programs on the machine. */
export const defaults = { nodes: 1, functions: 100, rate: 40, tuned: 0, neighbors: 0, settle: 20, seconds: 15 }

type Options = typeof defaults

const workerdNode = 99

const codeOf = (name: string): string =>
  `export default { fetch: (request) => Response.json(["${name}", new URL(request.url).searchParams.get("q")]) }`

/** Returns the latency of each call, or `Infinity` if its response was wrong. */
const visit = async (nodes: ReadonlyArray<number>, { functions, rate, seconds }: Options): Promise<Array<number>> => {
  const began = performance.now()
  const calls: Array<Promise<number>> = []
  for (let count = 0; count < rate * seconds; count++) {
    await sleep(Math.max(0, began + 1000 * count / rate - performance.now()))
    const name = `f${Math.floor(functions * Math.random())}`
    const reply = Fleet.request(nodes[count % nodes.length] ?? 0, `/function/${name}?q=1`)
    calls.push(reply.then(({ body, ms }) => body === `["${name}","1"]` ? ms : Infinity))
  }
  return Promise.all(calls)
}

const measure = async (name: string, nodes: ReadonlyArray<number>, pids: ReadonlyArray<number>, options: Options) => {
  const clock = (): number => total(pids, ProcessTree.threadTime)
  await visit(nodes, { ...options, seconds: options.settle })
  const began = clock()
  // Reading the clocks takes a while, and must not move the contestants' calls together.
  const periodMs = 1000 / options.rate
  await sleep(200 + periodMs * (nodes.includes(workerdNode) ? 1.5 : 1) - performance.now() % periodMs)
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

export const run = async (options: Options): Promise<boolean> => {
  const codes = new Map(Array.from({ length: options.functions }, (_, index) => [`f${index}`, codeOf(`f${index}`)]))
  const nodes = [...Array(options.nodes).keys()]
  const settings = { group: "shop", options: options.tuned === 1 ? Fleet.tuning : {} }
  await Fleet.inTurn(nodes, (node) => Fleet.start(node))
  await Fleet.inTurn(codes, ([name, code]) => Fleet.mustDeploy(name, code, settings))
  const workerd = await Workerd.start(workerdNode, codes)

  // Each has a session of its own, as a build would.
  for (let count = 0; count < options.neighbors; count++) {
    spawn("sh", ["-c", "while :; do :; done"], { detached: true, stdio: "ignore" })
  }
  const [ours, theirs] = await Promise.all([
    measure("Shoal", nodes, nodes.flatMap(Fleet.pidsOf), options),
    measure("workerd", [workerdNode], [workerd], options)
  ])

  const ratio = ours.micros / theirs.micros
  const goal = options.tuned === 1 ? 1.3 : 2.5
  Goal.report(`a call costs ${ratio.toFixed(2)} times workerd's, and may cost ${goal}`, ratio <= goal)
  Goal.report(`it takes ${(ours.ms / theirs.ms).toFixed(2)} times as long, and may take 1`, ours.ms <= theirs.ms)
  console.log(`${ours.failed + theirs.failed} calls failed`)
  return ours.failed + theirs.failed === 0
}
