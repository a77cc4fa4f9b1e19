/** Grows a cluster and measures what each node costs, idle and per operation. The cost per node should stay flat. */
import * as Fs from "node:fs"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import * as PreviousRelease from "../../tools/PreviousRelease.ts"
import * as Builds from "../Builds.ts"
import * as ProcessTree from "../functions/ProcessTree.ts"
import * as Goal from "../Goal.ts"
import { median } from "../Row.ts"
import { sum, summarize } from "./Figures.ts"
import * as Fleet from "./Fleet.ts"

export const defaults = {
  sizes: "6,24,60",
  idle: 30,
  settle: 15,
  functions: 0,
  jobs: 0,
  beside: 1,
  mixed: 0,
  failover: 1
}

const baseline = PreviousRelease.version
/** A new node rebalances for 37 seconds, and the connections that it opens close after another 60. */
const rebalancedMs = 110_000
/** Of the baseline's idle CPU time, which leaves a tenth for noise. */
const goalShare = 1.1

type Nodes = ReadonlyMap<number, number>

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

/** Prints and returns the cost per node. `nodes` maps each node's index to its process ID. */
const measureIdle = async (nodes: Nodes, ms: number): Promise<Cost> => {
  const pids = [...nodes.values()]
  const { cpuMs, kb, seconds } = await measure(pids, () => sleep(ms))
  const size = pids.length
  const cost = { cpu: median(cpuMs) / seconds, kb: kb / seconds / size, connections: countConnections() / size }
  const [busiest, mb] = [Math.max(...cpuMs) / seconds, median(pids.map(ProcessTree.memoryOf))]
  console.log(
    `  idle, per node: ${cost.cpu.toFixed(1)} ms of CPU per second (busiest ${busiest.toFixed(1)}),`,
    `${cost.kb.toFixed(1)} kB/s, ${cost.connections.toFixed(1)} connections, ${mb.toFixed(0)} MB`
  )
  return cost
}

const isOk = ({ status }: Fleet.Reply): boolean => status === 200 || status === 202

class Cluster {
  readonly nodes = new Map<number, number>()
  /** Whether every request has succeeded, and the master changed only when it was killed. */
  isSound = true
  readonly #first: number
  readonly #entryOf: (node: number) => string | undefined
  #epoch = 1

  /** Node indexes start at `first`. */
  constructor(first: number, entryOf: (node: number) => string | undefined) {
    this.#first = first
    this.#entryOf = entryOf
  }

  get last(): number {
    return Math.max(...this.nodes.keys())
  }

  async growTo(size: number): Promise<void> {
    const joined = size - this.nodes.size
    const { kb, seconds } = await measure([], async () => {
      for (let node = this.#first + this.nodes.size; this.nodes.size < size; node++) {
        const entry = this.#entryOf(node)
        const { pid } = await Fleet.start(node, "required", { seed: this.#first, ...entry && { entry } })
        this.nodes.set(node, Number(pid))
      }
    })
    console.log(
      `${size} nodes: each join ${(1000 * seconds / joined).toFixed(0)} ms and ${(kb / joined).toFixed(0)} kB`
    )
  }

  async send<A>(what: string, items: Iterable<A>, request: (item: A) => Promise<Fleet.Reply>) {
    const measured = await measure([...this.nodes.values()], () => Fleet.inTurn(items, request))
    report(what, measured)
    for (const { body, status } of measured.result.filter((reply) => !isOk(reply)).slice(0, 3)) {
      console.log(`    ${status} ${body.slice(0, 300)}`)
      this.isSound = false
    }
    return measured.result
  }

  async exercise(name: string): Promise<void> {
    await this.send(
      "three deploys",
      [0, 1, 2],
      (version) => Fleet.deploy(name, Fleet.hello(version), { node: this.last })
    )
    const path = `/function/${name}`
    const calls = await this.send("a call through each node", this.nodes.keys(), (node) => Fleet.request(node, path))
    const stale = calls.filter((reply) => isOk(reply) && reply.body !== "2").length
    const servers = new Set(calls.map(({ headers }) => headers["x-shoal-node"]))
    console.log(`  served by ${servers.size}, of which ${stale} calls by an earlier version`)
  }

  async checkEpoch(): Promise<void> {
    const epoch = await Fleet.metric(this.last, "shoal_cluster_epoch")
    console.log(`  epoch ${epoch}, expected ${this.#epoch}`)
    this.isSound &&= epoch === this.#epoch
    this.#epoch = epoch
  }

  kill(node: number): void {
    for (const pid of ProcessTree.pids(Number(this.nodes.get(node)))) {
      try {
        process.kill(pid, "SIGKILL")
      } catch (error) {
        // A sandbox dies with its parent.
        if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error
      }
    }
    this.nodes.delete(node)
  }

  /** Kills the first node, which is the master unless it was needlessly replaced. */
  async failOver(): Promise<void> {
    console.log("after killing the master:")
    // An abandoned claim uses up an epoch, so the epoch may rise by more than one.
    const countReigns = () => Fleet.metric(this.last, "shoal_cluster_reign_changes_total")
    const before = await countReigns()
    this.kill(this.#first)
    await this.exercise("survivor")
    const changes = await countReigns() - before
    console.log(`  ${changes} changes of master, expected 1`)
    this.isSound &&= changes === 1
  }
}

type Options = typeof defaults

const runSize = async (cluster: Cluster, size: number, { functions, idle, jobs, settle }: Options): Promise<Cost> => {
  const [isFirst, name] = [cluster.nodes.size === 0, `hello${size}`]
  await cluster.growTo(size)
  const grownAt = performance.now()
  if (isFirst && functions > 0) {
    const deploy = (index: number) => Fleet.deploy(`idle${index}`, Fleet.hello(index), { node: cluster.last })
    await cluster.send("idle functions", Array(functions).keys(), deploy)
  }
  await sleep(settle * 1000)
  await cluster.exercise(name)
  const enqueue = () => Fleet.admin(cluster.last, `/async-function/${name}`, "x")
  if (jobs > 0) await cluster.send("five jobs", Array(5).keys(), enqueue)
  await sleep(Math.max(settle * 1000, grownAt + rebalancedMs - idle * 1000 - performance.now()))
  const cost = await measureIdle(cluster.nodes, idle * 1000)
  await cluster.checkEpoch()
  return cost
}

/** Measures the idle CPU time of the recorded release. */
const runBaseline = async (size: number, options: Options): Promise<number> => {
  console.log(`${baseline}:`)
  const entry = Builds.recorded(baseline)
  const cluster = new Cluster(900, () => entry)
  const { cpu } = await runSize(cluster, size, options)
  for (const node of cluster.nodes.keys()) cluster.kill(node)
  return cpu
}

export const run = async (options: Options): Promise<boolean> => {
  const sizes = options.sizes.split(",").map(Number).sort((a, b) => a - b)
  const baselineCpu = options.beside > 0 ? await runBaseline(sizes[0] ?? 1, options) : undefined
  const older = options.mixed > 0 ? Builds.recorded(baseline) : undefined
  const cluster = new Cluster(0, (node) => node % 2 === 1 ? older : undefined)
  const rows = await Fleet.inTurn(sizes, (size) => runSize(cluster, size, options))
  if (options.failover > 0 && cluster.nodes.size > 1) await cluster.failOver()
  const growth = (key: keyof Cost): number => Number(rows.at(-1)?.[key]) / Number(rows[0]?.[key])
  const ratios = costs.map((key) => `${key} ${growth(key).toFixed(1)}`)
  console.log(`idle cost per node, largest cluster to smallest: ${ratios.join(", ")}`)
  const shares = baselineCpu === undefined ? [] : rows.map(({ cpu }) => cpu / baselineCpu)
  if (shares.length > 0) {
    console.log(`idle CPU relative to ${baseline}: ${shares.map((_) => _.toFixed(2)).join(", ")}`)
    Goal.report(
      `at most ${goalShare} times the idle CPU time of ${baseline}`,
      shares.every((share) => share <= goalShare)
    )
  }
  const isFlat = older !== undefined || costs.every((key) => growth(key) <= 2)
  return cluster.isSound && isFlat
}
