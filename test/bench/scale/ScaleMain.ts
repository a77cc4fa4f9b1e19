/** Measures how throughput grows with cores and nodes: `npm run bench -- scale [--only NAME,NAME]`.
 *
 * To model several machines on one, most rows block their thread without using a core and allow two instances per
 * node. The ideal is every instance always busy. */
import process from "node:process"
import { parseArgs } from "node:util"
import { machine } from "../Row.ts"
import * as ClusterModel from "./ClusterModel.ts"
import * as Placement from "./Placement.ts"
import { Servers } from "./Servers.ts"
import { closedLoop, openLoop, type Result } from "./Traffic.ts"

const { values } = parseArgs({
  options: {
    only: { type: "string" },
    /** Node counts and call durations for the `nodes` rows. */
    nodes: { type: "string", default: "1,2,4,8" },
    ms: { type: "string", default: "2,10,50" },
    seconds: { type: "string", default: "3" },
    /** Seconds of load before measuring throughput. */
    warm: { type: "string", default: "3" }
  }
})
const warmMs = Number(values.warm) * 1000
const ms = warmMs + Number(values.seconds) * 1000
const limits = { instances: 2 }
const cpuPath = "/cpu/12000"

type Results = ReadonlyArray<Result>

const print = (name: string, result: string): void => void process.stdout.write(`| ${name} | ${result} |\n`)
const errors = (results: Results): number => results.filter(({ status }) => status !== 200).length
const nodes = (results: Results): number => new Set(results.flatMap(({ node }) => node ?? [])).size
const p99 = (results: Results): number =>
  Math.round(results.map((result) => result.ms).sort((a, b) => a - b)[Math.floor(results.length * 0.99)] ?? Number.NaN)

const goodput = (results: Results): number =>
  results.filter(({ at, ms: took, status }) => status === 200 && at + took >= warmMs && at + took < ms).length
  / (ms - warmMs) * 1000

const compare = (results: Results, ideal: number): string =>
  `${Math.round(goodput(results))} calls/s, ${(goodput(results) / ideal).toFixed(2)} of ${Math.round(ideal)}; `
  + `${errors(results)} errors; nodes used: ${nodes(results)}`

const cpu = async (servers: Servers, count: number): Promise<void> => {
  using baseline = new Servers()
  await baseline.startBaseline()
  await servers.grow(count, count > 1)
  const run = { ports: servers.ports.slice(0, 1), path: await servers.deploy({}) + cpuPath, ms }
  // The speed of a shared core drifts, so alternate between the two servers and report the median round.
  const rounds = []
  for (let round = 0; round < 5; round++) {
    const ideal = goodput(await closedLoop({ ports: baseline.ports, path: cpuPath, ms }, 16))
    const results = await closedLoop(run, 16)
    rounds.push({ ratio: goodput(results) / ideal, text: compare(results, ideal) })
  }
  rounds.sort((a, b) => a.ratio - b.ratio)
  const name = `CPU-bound, ${count > 1 ? "two pinned nodes" : "one node"}, against node:cluster`
  print(name, `${rounds[2]?.text}; all rounds: ${rounds.map(({ ratio }) => ratio.toFixed(2)).join(", ")}`)
}

/** Starts four nodes and describes a run through the first. Their capacity is 800 calls per second. */
const fourNodes = async (servers: Servers, { concurrency = 100, work = "/block/10" } = {}) => {
  await servers.grow(4)
  return { ports: servers.ports.slice(0, 1), path: await servers.deploy({ ...limits, concurrency }) + work, ms }
}

const benchmarks: Readonly<Record<string, (servers: Servers) => Promise<void>>> = {
  cpu: (servers) => cpu(servers, 1),
  pinned: (servers) => cpu(servers, 2),
  nodes: async (servers) => {
    for (const count of values.nodes.split(",").map(Number).sort((a, b) => a - b)) {
      await servers.grow(count)
      for (const callMs of values.ms.split(",").map(Number).sort((a, b) => b - a)) {
        const path = `${await servers.deploy(limits)}/block/${callMs}`
        for (const entries of new Set([1, count])) {
          const results = await closedLoop({ ports: servers.ports.slice(0, entries), path, ms }, 8 * count)
          const name = `${count} nodes, ${callMs} ms, ${entries === 1 ? "through one node" : "round-robin"}`
          print(name, compare(results, count * 2000 / callMs))
        }
      }
    }
  },
  step: async (servers) => {
    const results = await openLoop(await fourNodes(servers), 560)
    // Steady from the end of the last 100 ms interval in which over a tenth of the calls took more than 50 ms.
    const slow = [...Map.groupBy(results, ({ at }) => Math.ceil(at / 100))]
      .filter(([, calls]) => calls.filter((call) => call.ms > 50).length > calls.length / 10)
    const steady = Math.max(0, ...slow.map(([tenths]) => tenths)) / 10
    const tail = p99(results.filter(({ at }) => at >= 2000))
    print("Step from idle to 70%", `steady after ${steady} s; ${errors(results)} errors; p99 after 2 s: ${tail} ms`)
  },
  slow: async (servers) => {
    const run = await fourNodes(servers)
    for (const index of [3, 0]) {
      const results = await closedLoop({ ...run, path: `${run.path}/${servers.pids[index]}` }, 32)
      print(`${index === 0 ? "The entry node" : "One peer"} three times slower`, compare(results, 600 + 200 / 3))
    }
  },
  overload: async (servers) => {
    const [run, other] = [await fourNodes(servers), await fourNodes(servers)]
    const [results, quiet] = await Promise.all([openLoop(run, 1600), openLoop(other, 10)])
    const late = (status: number) => p99(results.filter((result) => result.at >= warmMs && result.status === status))
    const failed = errors(results.filter(({ status }) => status !== 429))
    print("Twice the capacity", `${compare(results, 800)}; ${failed} errors other than 429`)
    print("Latency under overload", `p99 ${late(200)} ms if served, ${late(429)} ms if shed`)
    print("A quiet function alongside", `${errors(quiet)} errors in ${quiet.length} calls; p99 ${p99(quiet)} ms`)
  },
  serial: async (servers) => {
    print("--concurrency 1", compare(await closedLoop(await fourNodes(servers, { concurrency: 1 }), 32), 800))
  },
  spread: async () => {
    const counts = await Placement.spread()
    print("40 functions on four nodes", `${counts.join(", ")}; at most ${Math.max(...counts) / 10} times the mean`)
  },
  simulated: async () => {
    for (const size of [16, 32, 64, 256]) {
      const { coldPercent, messagesPerNode, reversals } = ClusterModel.run(size, 1)
      const routing = `${Math.round(messagesPerNode)} routing requests/s per node`
      print(
        `Simulated, ${size} nodes`,
        `${(100 - coldPercent).toFixed(3)}% warm; ${reversals} scale-ins reversed; ${routing}`
      )
    }
  },
  mixed: async (servers) => {
    const run = await fourNodes(servers, { work: "/mixed/10" })
    print("10 ms of I/O, then 10 ms blocking", compare(await closedLoop(run, 64), 800))
  },
  io: async (servers) => {
    print("I/O-bound, 50 ms", compare(await closedLoop(await fourNodes(servers, { work: "/wait/50" }), 64), 1280))
  }
}

const wanted = values.only?.split(",") ?? Object.keys(benchmarks)
if (!wanted.every((name) => name in benchmarks)) throw new Error(`--only accepts ${Object.keys(benchmarks).join(", ")}`)
process.stdout.write(`${machine}\n\n| Benchmark | Result |\n|---|---|\n`)
for (const name of wanted) {
  using servers = new Servers()
  await benchmarks[name]?.(servers)
}
