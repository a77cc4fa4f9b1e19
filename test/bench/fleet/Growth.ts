/** Grows a cluster and measures what each node costs, idle and per operation. The cost per node should stay flat. */
import * as Fs from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"
import * as ProcessTree from "../functions/ProcessTree.ts"
import { median } from "../Row.ts"
import { sum, summarize } from "./Figures.ts"
import * as Fleet from "./Fleet.ts"

export const defaults = { sizes: "6,24,60", idle: 30, settle: 15, functions: 0, jobs: 0 }

const costs = ["cpu", "kb", "connections"] as const
type Cost = Record<typeof costs[number], number>

interface Measured<A> {
  readonly result: A
  readonly seconds: number
  readonly kb: number
  readonly cpuMs: ReadonlyArray<number>
}

const loopbackKb = (): number => Number(/lo:\s*(\d+)/.exec(Fs.readFileSync("/proc/net/dev", "utf8"))?.[1]) / 1000

/** Both ends of each established connection are listed. */
const countConnections = (): number =>
  Fs.readFileSync("/proc/net/tcp", "utf8").split("\n").filter((line) => line.trim().split(/\s+/)[3] === "01").length / 2

const measure = async <A>(pids: ReadonlyArray<number>, work: () => Promise<A>): Promise<Measured<A>> => {
  const [before, kb, began] = [pids.map(ProcessTree.timeOf), loopbackKb(), performance.now()]
  const result = await work()
  const cpuMs = pids.map((pid, index) => ProcessTree.timeOf(pid) - (before[index] ?? 0))
  return { result, seconds: (performance.now() - began) / 1000, kb: loopbackKb() - kb, cpuMs }
}

const report = (what: string, { cpuMs, kb, result, seconds }: Measured<ReadonlyArray<Fleet.Reply>>): void =>
  console.log(`  ${what}: ${seconds.toFixed(1)} s, ${sum(cpuMs)} ms of CPU, ${kb.toFixed(0)} kB, ${summarize(result)}`)

const measureIdle = async (pids: ReadonlyArray<number>, ms: number): Promise<Cost> => {
  const { cpuMs, kb, seconds } = await measure(pids, () => sleep(ms))
  const size = pids.length
  const cost = { cpu: median(cpuMs) / seconds, kb: kb / seconds / size, connections: countConnections() / size }
  const [busiest, mb] = [Math.max(...cpuMs) / seconds, median(pids.map(ProcessTree.memoryOf))]
  console.log(
    `  idle, per node: ${cost.cpu.toFixed(1)} ms of CPU per second (busiest ${busiest.toFixed(1)}),`,
    `${cost.kb.toFixed(1)} kB/s, ${cost.connections.toFixed(1)} connections, ${mb.toFixed(0)} MB;`,
    `epoch ${await Fleet.metric(size - 1, "shoal_cluster_epoch")}`
  )
  return cost
}

export const run = async ({ functions, idle, jobs, settle, sizes }: typeof defaults): Promise<boolean> => {
  const pids: Array<number> = []
  const rows: Array<Cost> = []
  const repeat = (count: number, send: (index: number) => Promise<Fleet.Reply>) =>
    measure(pids, () => Fleet.inTurn(Array(count).keys(), send))
  for (const size of sizes.split(",").map(Number).sort((a, b) => a - b)) {
    const [joined, name, last] = [size - pids.length, `hello${size}`, size - 1]
    const { kb, seconds } = await measure([], async () => {
      while (pids.length < size) pids.push(Number((await Fleet.start(pids.length)).pid))
    })
    console.log(
      `${size} nodes: each join ${(1000 * seconds / joined).toFixed(0)} ms and ${(kb / joined).toFixed(0)} kB`
    )
    if (rows.length === 0 && functions > 0) {
      report("idle functions", await repeat(functions, (index) => Fleet.deploy(0, `idle${index}`, Fleet.hello(index))))
    }
    await sleep(settle * 1000)
    report("three deploys", await repeat(3, (version) => Fleet.deploy(last, name, Fleet.hello(version))))
    const calls = await repeat(size, (node) => Fleet.request(node, `/function/${name}`))
    const servers = new Set(calls.result.map(({ headers }) => headers["x-shoal-node"]))
    report(`a call through each node, served by ${servers.size}`, calls)
    if (jobs > 0) report("five jobs", await repeat(5, () => Fleet.request(last, `/async-function/${name}`, "x")))
    await sleep(settle * 1000)
    rows.push(await measureIdle(pids, idle * 1000))
  }
  const growth = (key: keyof Cost): number => Number(rows.at(-1)?.[key]) / Number(rows[0]?.[key])
  const ratios = costs.map((key) => `${key} ${growth(key).toFixed(1)}`)
  console.log(`idle cost per node, largest cluster to smallest: ${ratios.join(", ")}`)
  return costs.every((key) => growth(key) <= 2)
}
