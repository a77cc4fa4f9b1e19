/** Measures watches on three nodes: their delay, their cost while idle and to other writes, and what they leave behind. */
import * as Fs from "node:fs"
import * as Http from "node:http"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { waitUntil } from "../../tools/Waiting.ts"
import { sum } from "../fleet/Figures.ts"
import * as Fleet from "../fleet/Fleet.ts"
import { report } from "../Goal.ts"
import { median } from "../Row.ts"
import * as Meter from "./Meter.ts"
import * as Store from "./Store.ts"

export const defaults = { only: "delay,idle,writes,leaks", rounds: 5, seconds: 10 }
type Options = typeof defaults

const nodes = [0, 1, 2]
const viewers = 1000
const range = (length: number): Array<number> => Array.from({ length }, (_, index) => index)
const countWatches = async () => sum(await Fleet.inTurn(nodes, (node) => Fleet.metric(node, "shoal_kv_watches")))

/** Resolves after the first value, with the function that closes the stream. */
const open = (index: number, query: string, onData?: (text: string) => void): Promise<() => void> =>
  new Promise((resolve, reject) => {
    const request = Http.get(`${Fleet.urlOf(index % nodes.length)}/function/watcher?${query}`, (response) => {
      if (response.statusCode !== 200) reject(new Error(`a stream got ${response.statusCode}`))
      response.setEncoding("utf8").on("error", () => {}).once("data", () => {
        response.on("data", (text: string) => onData?.(text))
        resolve(() => request.destroy())
      })
    }).on("error", reject)
  })

const whileOpen = async <A>(
  count: number,
  start: (index: number) => ReturnType<typeof open>,
  job: () => Promise<A>
) => {
  const closers: Array<() => void> = []
  for (let at = 0; at < count; at += 50) {
    closers.push(...await Promise.all(range(Math.min(50, count - at)).map((index) => start(at + index))))
  }
  const result = await job()
  for (const close of closers) close()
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
  const start = (index: number) => open(index, "key=room", () => arrivals.push(performance.now()))
  const samples = (await whileOpen(viewers, start, () => Fleet.inTurn(range(20 + 10 * rounds), sample))).slice(20)

  const typical = median(samples.map((each) => each.typical))
  const last = median(samples.map((each) => each.last))
  console.log(`delay to ${viewers} viewers: median ${typical.toFixed(0)} ms, last viewer ${last.toFixed(0)} ms`)
  report("a median of 50 ms, and 250 ms for the last viewer", typical <= 50 && last <= 250)
}

type Cost = ReadonlyMap<string, number>

/** Returns the CPU time of each kind of thread during `job`, in microseconds, divided by `count`. */
const costOf = async (count: number, job: () => Promise<unknown>): Promise<Cost> => {
  const clocks = Meter.clocksOf(nodes, { isExact: true })
  const before = clocks()
  await job()
  return Meter.since(clocks, before, count)
}

/** Prints the median ratio of two costs, which alternate, and the median of each part. */
const compare = async (title: string, rounds: number, cost: (isWatching: boolean) => Promise<Cost>) => {
  const pairs = await Fleet.inTurn(range(rounds), async (round) => {
    const first = await cost(round % 2 === 0)
    const second = await cost(round % 2 === 1)
    return round % 2 === 0 ? { watching: first, plain: second } : { watching: second, plain: first }
  })

  const ratios = pairs.map(({ plain, watching }) => sum([...watching.values()]) / sum([...plain.values()]))
  console.log(`${title}: ${median(ratios).toFixed(2)} times; rounds: ${ratios.map((_) => _.toFixed(2)).join(" ")}`)
  for (const part of pairs[0]?.plain.keys() ?? []) {
    const micros = (side: "plain" | "watching") => median(pairs.map((pair) => pair[side].get(part) ?? 0)).toFixed(0)
    console.log(`  ${part}: ${micros("watching")} µs with watches, ${micros("plain")} without`)
  }
  return median(ratios)
}

const measureIdle = async ({ rounds, seconds }: Options): Promise<void> => {
  const ratio = await compare(
    `${viewers} idle watches, per second`,
    rounds,
    (isWatching) =>
      whileOpen(viewers, (index) => open(index, isWatching ? `key=idle${index}` : ""), async () => {
        // V8 collects the garbage of the opening for up to half a minute.
        await sleep(3 * seconds * 1000)
        return costOf(seconds, () => sleep(seconds * 1000))
      })
  )
  report("idle watches add at most a tenth", ratio <= 1.1)
}

const measureWrites = async ({ rounds }: Options): Promise<void> => {
  const count = 700
  const writeAll = () => Fleet.inTurn(nodes, (node) => write(node, `key=unwatched&count=${count}`, "value"))
  await Fleet.inTurn(range(4), writeAll)
  const ratio = await compare(
    "a write beside 10,000 watches",
    rounds,
    (isWatching) =>
      whileOpen(100, (index) => open(index, isWatching ? `key=many${index}&count=100` : ""), async () => {
        await sleep(6000)
        return costOf(count * nodes.length, writeAll)
      })
  )
  report("a write to an unwatched key costs at most 5% more", ratio <= 1.05)
}

/** The first pass lets the heaps grow to their working size. V8 returns memory only after it has been idle for a while. */
const measureLeaks = async ({ rounds }: Options): Promise<void> => {
  const residentMb = () =>
    sum(
      Fleet.processes().map((pid) =>
        Number(/^RssAnon:\s*(\d+)/m.exec(Fs.readFileSync(`/proc/${pid}/status`, "utf8"))?.[1] ?? 0)
      )
    ) / 1024

  console.log(`before: ${residentMb().toFixed(0)} MB`)
  for (const pass of range(rounds)) {
    for (const batch of range(40)) {
      await whileOpen(25, (index) => open(index, `key=gone${pass}.${batch}.${index}&count=100`), () => sleep(0))
    }
    await sleep(60_000)
    const left = await countWatches()
    console.log(`after ${pass + 1}00,000 abandoned watches: ${left} waiters, ${residentMb().toFixed(0)} MB`)
    if (left > 0) process.exitCode = 1
  }
}

export const run = async (options: Options): Promise<void> => {
  await Store.start(nodes)
  const bundle = Fs.readFileSync(new URL("watcher.js", import.meta.url), "base64")
  const settings = {
    limits: { minInstances: 3, instances: 1 },
    options: { kv: { KV: "bench" }, connections: { streams: true } }
  }
  const deployed = await Fleet.admin(
    0,
    "/system/functions",
    JSON.stringify({ service: "watcher", bundle, ...settings })
  )
  if (deployed.status !== 200) throw new Error(deployed.body)
  await sleep(5000)

  const parts = { delay: measureDelay, idle: measureIdle, writes: measureWrites, leaks: measureLeaks }
  for (const [name, measure] of Object.entries(parts)) {
    if (options.only.split(",").includes(name)) await measure(options)
  }
}
