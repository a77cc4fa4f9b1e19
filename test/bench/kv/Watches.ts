/** Measures watches on three nodes: their delay, their cost while idle and to other writes, and what they leave behind. */
import * as Fs from "node:fs"
import * as Http from "node:http"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import * as KernelFiles from "../../../src/os/process/KernelFiles.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import { sum } from "../fleet/Figures.ts"
import * as Fleet from "../fleet/Fleet.ts"
import { report } from "../Goal.ts"
import { median } from "../Row.ts"
import * as Meter from "./Meter.ts"
import * as Store from "./Store.ts"

export const defaults = { only: "idle,delay,writes,leaks", rounds: 5, seconds: 20 }
type Options = typeof defaults

const nodes = [0, 1, 2]
const viewers = 1000
const range = (length: number): Array<number> => Array.from({ length }, (_, index) => index)
const countWatches = async () => sum(await Fleet.inTurn(nodes, (node) => Fleet.metric(node, "shoal_kv_watches")))

interface Stream {
  readonly isForwarded: boolean
  readonly close: () => void
}

/** Resolves after the first value. */
const open = (node: number, query: string, onData?: (text: string) => void): Promise<Stream> =>
  new Promise((resolve, reject) => {
    const request = Http.get(`${Fleet.urlOf(node)}/function/watcher?${query}`, (response) => {
      if (response.statusCode !== 200) reject(new Error(`a stream got ${response.statusCode}`))
      response.setEncoding("utf8").on("error", () => {}).once("data", () => {
        response.on("data", (text: string) => onData?.(text))
        resolve({ isForwarded: response.headers["x-shoal-node"] !== `n${node}`, close: () => request.destroy() })
      })
    }).on("error", reject)
  })

/** A burst of calls spills over to peers. One forwarded stream makes its gateway check the peer every 20 ms, with or
 * without a watch, which costs more than all idle watches. */
const openLocally = async (node: number, query: string): Promise<Stream> => {
  for (const _ of range(50)) {
    const stream = await open(node, query)
    if (!stream.isForwarded) return stream
    stream.close()
    await sleep(100)
  }
  throw new Error(`n${node} forwards every stream`)
}

const whileOpen = async <A>(
  count: number,
  start: (index: number) => ReturnType<typeof open>,
  job: () => Promise<A>
) => {
  const streams: Array<Stream> = []
  for (let at = 0; at < count; at += 50) {
    streams.push(...await Promise.all(range(Math.min(50, count - at)).map((index) => start(at + index))))
  }
  const result = await job()
  for (const { close } of streams) close()
  return result
}

const write = async (node: number, query: string, value: string): Promise<void> => {
  const reply = await Fleet.request(node, `/function/watcher?${query}`, value)
  if (reply.status !== 200) throw new Error(Fleet.describe(reply))
}

const measureDelay = async ({ rounds }: Options): Promise<void> => {
  const arrivals: Array<number> = []
  const sample = async (count: number) => {
    arrivals.length = 0
    await write(count % nodes.length, "key=room", String(count))
    const acknowledgedAt = performance.now()
    await waitUntil("every viewer has the value", () => arrivals.length === viewers)
    return { typical: median(arrivals) - acknowledgedAt, last: Math.max(...arrivals) - acknowledgedAt }
  }
  const view = (index: number) => open(index % 3, "key=room", () => arrivals.push(performance.now()))
  const samples = (await whileOpen(viewers, view, () => Fleet.inTurn(range(20 + 10 * rounds), sample))).slice(20)

  const typical = median(samples.map((each) => each.typical))
  const last = median(samples.map((each) => each.last))
  console.log(`delay to ${viewers} viewers: median ${typical.toFixed(0)} ms, last viewer ${last.toFixed(0)} ms`)
  report("a median of 50 ms, and 250 ms for the last viewer", typical <= 50 && last <= 250)
}

type Cost = ReadonlyMap<string, number>

/** Returns the CPU time of each kind of thread during `job`, in microseconds, divided by `count`. */
const costOf = async (cluster: ReadonlyArray<number>, count: number, job: () => Promise<unknown>): Promise<Cost> => {
  const clocks = Meter.clocksOf(cluster, { isExact: true })
  const before = clocks()
  await job()
  return Meter.since(clocks, before, count)
}

/** Prints the median ratio of the rounds, and the median of each part. */
const compare = (title: string, pairs: ReadonlyArray<Record<"plain" | "watching", Cost>>): number => {
  const ratios = pairs.map(({ plain, watching }) => sum([...watching.values()]) / sum([...plain.values()]))
  console.log(`${title}: ${median(ratios).toFixed(2)} times; rounds: ${ratios.map((_) => _.toFixed(2)).join(" ")}`)
  for (const part of pairs[0]?.plain.keys() ?? []) {
    const micros = (side: "plain" | "watching") => median(pairs.map((pair) => pair[side].get(part) ?? 0)).toFixed(0)
    console.log(`  ${part}: ${micros("watching")} µs with watches, ${micros("plain")} without`)
  }
  return median(ratios)
}

const start = async (cluster: ReadonlyArray<number>): Promise<void> => {
  await Store.start(cluster)
  const bundle = Fs.readFileSync(new URL("watcher.js", import.meta.url), "base64")
  const settings = {
    limits: { minInstances: 3, instances: 1 },
    options: { kv: { KV: "bench" }, connections: { streams: true } }
  }
  const request = JSON.stringify({ service: "watcher", bundle, ...settings })
  const deployed = await Fleet.admin(cluster[0] ?? 0, "/system/functions", request)
  if (deployed.status !== 200) throw new Error(deployed.body)
  await sleep(5000)
}

/** Opening the streams causes garbage collections and compilations for a minute, and each costs more than a round's idle
 * work. A second cluster therefore has the streams without watches, so that both can stay open. */
const measureIdle = async ({ rounds, seconds }: Options): Promise<void> => {
  const others = [3, 4, 5]
  await start(others)
  const measure = async () => {
    await sleep(60_000)
    return Fleet.inTurn(range(rounds), async () => {
      const window = sleep(seconds * 1000)
      const [watching, plain] = [costOf(nodes, seconds, () => window), costOf(others, seconds, () => window)]
      return { watching: await watching, plain: await plain }
    })
  }
  const openBoth = (index: number) => openLocally(index % 6, others.includes(index % 6) ? "" : `key=idle${index}`)
  const pairs = await whileOpen(2 * viewers, openBoth, measure)
  await Store.kill(others)

  report("idle watches add at most a tenth", compare(`${viewers} idle watches, per second`, pairs) <= 1.1)
}

const measureWrites = async ({ rounds }: Options): Promise<void> => {
  const count = 700
  const writeAll = () => Fleet.inTurn(nodes, (node) => write(node, `key=unwatched&count=${count}`, "value"))
  const cost = (isWatching: boolean) =>
    whileOpen(100, (index) => open(index % 3, isWatching ? `key=many${index}&count=100` : ""), async () => {
      await sleep(6000)
      return costOf(nodes, count * nodes.length, writeAll)
    })
  await Fleet.inTurn(range(4), writeAll)
  const pairs = await Fleet.inTurn(range(rounds), async (round) =>
    round % 2 === 0
      ? { watching: await cost(true), plain: await cost(false) }
      : { plain: await cost(false), watching: await cost(true) })

  report("a write to an unwatched key costs at most 5% more", compare("a write beside 10,000 watches", pairs) <= 1.05)
}

/** V8 returns memory only after a thread has been idle for a while, so this samples it for four minutes. */
const measureLeaks = async (): Promise<void> => {
  const residentMb = (pids: ReadonlyArray<number>): number =>
    sum(pids.map((pid) => Number(/^RssAnon:\s*(\d+)/m.exec(KernelFiles.read(`/proc/${pid}/status`))?.[1] ?? 0))) / 1024
  const describeMemory = (): string => {
    const own = nodes.flatMap(Fleet.pidsOf)
    const sandboxes = Fleet.processes().filter((pid) => !own.includes(pid))
    return `nodes ${residentMb(own).toFixed(0)} MB, sandboxes ${residentMb(sandboxes).toFixed(0)} MB`
  }

  await sleep(60_000)
  console.log(`before: ${describeMemory()}`)
  for (const batch of range(40)) {
    await whileOpen(25, (index) => open(index % 3, `key=gone${batch}.${index}&count=100`), () => sleep(0))
  }
  for (const minute of [1, 2, 3, 4]) {
    await sleep(60_000)
    const left = await countWatches()
    console.log(`${minute} min after 100,000 abandoned watches: ${left} waiters, ${describeMemory()}`)
    if (left > 0) process.exitCode = 1
  }
}

export const run = async (options: Options): Promise<void> => {
  await start(nodes)
  const parts = { idle: measureIdle, delay: measureDelay, writes: measureWrites, leaks: measureLeaks }
  for (const [name, measure] of Object.entries(parts)) {
    if (options.only.split(",").includes(name)) await measure(options)
  }
}
