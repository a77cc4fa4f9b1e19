/** Compares function calls with a bare `node:http` server and the previous release:
 * `npm run bench -- functions [--only NAME,NAME]`.
 *
 * All servers stay running and take turns under load, in a different order each round. Ratios are computed within a
 * round so that background noise affects them equally. CPU time covers all of a server's threads. */
import * as Fs from "node:fs"
import * as Net from "node:net"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { parseArgs } from "node:util"
import * as PreviousRelease from "../../tools/PreviousRelease.ts"
import * as Builds from "../Builds.ts"
import { machine, median } from "../Row.ts"
import * as Client from "./Client.ts"
import * as Contestant from "./Contestant.ts"
import * as ProcessTree from "./ProcessTree.ts"

/** The pause between sequential calls. */
const gapMs = 4
/** V8 spends a few seconds releasing memory about 30 seconds after startup. */
const settleMs = 45_000

const { values } = parseArgs({
  options: {
    only: { type: "string", default: "calls,posts,single,idle,start" },
    rounds: { type: "string", default: "7" },
    seconds: { type: "string", default: "2" },
    /** Seconds of warm-up load. JIT compilation takes tens of thousands of calls. */
    warm: { type: "string", default: "3" },
    /** Another CLI build to compare, as `NAME=FILE`. */
    beside: { type: "string", multiple: true, default: [] }
  }
})
const wanted = new Set(values.only.split(","))
const rounds = Number(values.rounds)
const seconds = Number(values.seconds)
const note = (line: string): void => void process.stderr.write(`${line}\n`)

interface Sample {
  readonly name: string
  readonly unit: string
  /** One value per round, keyed by server. */
  readonly values: Map<string, Array<number>>
}
const samples = new Map<string, Sample>()
const add = (name: string, unit: string, contestant: string, value: number): void => {
  const sample = samples.get(name) ?? { name, unit, values: new Map<string, Array<number>>() }
  samples.set(name, sample)
  sample.values.set(contestant, [...sample.values.get(contestant) ?? [], value])
}

const body = JSON.stringify({ id: 42, name: "hello", tags: ["a", "b", "c"], pad: "x".repeat(960) })

/** Keeps `inFlight` calls running and counts completions. */
const load = async (server: Client.Target, inFlight: number, sent: string | undefined, millis: number) => {
  const connections = await Promise.all(Array.from({ length: inFlight }, () => Client.connect(server, sent)))
  const end = performance.now() + millis
  let calls = 0
  await Promise.all(connections.map(async ({ call }) => {
    while (performance.now() < end) {
      await call()
      calls++
    }
  }))
  for (const { close } of connections) close()
  return calls
}

const measureLoad = async (
  server: Contestant.Server,
  what: { readonly name: string; readonly inFlight: number; readonly body: string | undefined }
): Promise<void> => {
  const before = ProcessTree.threadTime(server.pid)
  const began = performance.now()
  const calls = await load(server, what.inFlight, what.body, seconds * 1000)
  const millis = performance.now() - began
  add(`${what.name}, ${what.inFlight} in flight`, "1/s", server.name, calls / millis * 1000)
  const used = ProcessTree.threadTime(server.pid) - before
  add(`${what.name}, processor time`, "µs", server.name, used / calls)
}

/** Calls each server in turn, pausing between calls. */
const measureSingle = async (servers: ReadonlyArray<Contestant.Server>): Promise<void> => {
  const connections = await Promise.all(servers.map((server) => Client.connect(server)))
  const took = servers.map((): Array<number> => [])
  const end = performance.now() + seconds * servers.length * 1000
  for (let turn = 0; performance.now() < end; turn++) {
    for (let i = 0; i < servers.length; i++) {
      const at = (i + turn) % servers.length
      await sleep(gapMs)
      const began = performance.now()
      await connections[at]?.call()
      took[at]?.push(performance.now() - began)
    }
  }
  servers.forEach(({ name }, i) => add("one call at a time", "µs", name, median(took[i] ?? []) * 1000))
  for (const { close } of connections) close()
}

/** Measures all idle servers over the same period. */
const measureIdle = async (servers: ReadonlyArray<Contestant.Server>): Promise<void> => {
  await sleep(settleMs)
  for (let round = 0; round < rounds; round++) {
    const before = servers.map(({ pid }) => ProcessTree.threadTime(pid))
    const began = performance.now()
    await sleep(seconds * 1000)
    const micros = (performance.now() - began) * 1000
    servers.forEach(({ name, pid }, i) => {
      add("idle CPU usage", "%", name, (ProcessTree.threadTime(pid) - (before[i] ?? 0)) / micros * 100)
      add("idle, memory", "MB", name, ProcessTree.memory(pid))
    })
  }
}

const freePort = (): Promise<number> =>
  new Promise((resolve) => {
    const server = Net.createServer().listen(0, "127.0.0.1", () => {
      const address = server.address()
      server.close(() => resolve(typeof address === "object" && address !== null ? address.port : 0))
    })
  })

const contestants = (): ReadonlyArray<Contestant.Contestant> => {
  const found: Array<Contestant.Contestant> = [{ name: "node:http", main: undefined }]
  found.push({ name: PreviousRelease.version, main: Builds.recorded() })
  found.push({ name: "this", main: Builds.current() })
  for (const text of values.beside) {
    const [name = "", file] = text.split("=")
    found.push({ name, main: Path.resolve(file ?? "") })
  }
  return found
}

const turns = <A>(all: ReadonlyArray<A>, round: number): ReadonlyArray<A> => [
  ...all.slice(round % all.length),
  ...all.slice(0, round % all.length)
]

const warmAndLoaded = async (servers: ReadonlyArray<Contestant.Server>): Promise<void> => {
  if (wanted.has("idle")) await measureIdle(servers)
  const loads = [
    { key: "calls", name: "calls", inFlight: 64, body: undefined },
    { key: "posts", name: "calls with 1 KB", inFlight: 16, body }
  ].filter(({ key }) => wanted.has(key))
  const warmMs = Number(values.warm) * 1000
  for (const server of servers) for (const each of loads) await load(server, each.inFlight, each.body, warmMs)
  for (let round = 0; round < rounds; round++) {
    note(`round ${round + 1} of ${rounds}`)
    for (const each of loads) for (const server of turns(servers, round)) await measureLoad(server, each)
    if (wanted.has("single")) await measureSingle(servers)
  }
}

const starts = async (all: ReadonlyArray<Contestant.Contestant>, folder: string): Promise<void> => {
  const start = async (each: Contestant.Contestant): Promise<Contestant.Server> =>
    Contestant.start(each, Path.join(folder, `of-${each.name}`), await freePort())
  // Fill the compile cache first. A thread saves its part two seconds after startup or on a graceful shutdown.
  for (const each of all) await (await sleep(3000, await start(each))).leave()
  for (let round = 0; round < rounds; round++) {
    note(`start ${round + 1} of ${rounds}`)
    for (const each of turns(all, round)) {
      const server = await start(each)
      add("time to first response", "ms", each.name, server.startMs)
      add("start, processor time", "ms", each.name, ProcessTree.processTime(server.pid))
      await server.stop()
    }
  }
}

const short = (value: number): string => Number(value.toPrecision(3)).toLocaleString("en", { useGrouping: false })

/** The median, and the median of the ratios to `other` in the same round. */
const cell = ({ values }: Sample, name: string, other: string): string => {
  const own = values.get(name)
  const reference = values.get(other)
  if (own === undefined) return ""
  if (reference === undefined || name === other) return short(median(own))
  const ratios = own.map((value, round) => value / (reference[round] ?? Number.NaN)).toSorted((a, b) => a - b)
  return `${short(median(own))} (${short(median(ratios))}; ${short(ratios[0] ?? 0)} to ${short(ratios.at(-1) ?? 0)})`
}

const print = (names: ReadonlyArray<string>): void => {
  const reference = PreviousRelease.version
  process.stdout.write(
    `Medians of ${rounds} rounds. Brackets show the median and range of the ratio to ${reference}. ${machine}\n\n`
  )
  process.stdout.write(`| | unit | ${names.join(" | ")} |\n|---|---|${names.map(() => "---|").join("")}\n`)
  for (const sample of samples.values()) {
    const cells = names.map((name) => cell(sample, name, reference))
    process.stdout.write(`| ${sample.name} | ${sample.unit} | ${cells.join(" | ")} |\n`)
  }
}

const folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-bench-"))
const servers: Array<Contestant.Server> = []
try {
  const all = contestants()
  for (const each of all) {
    servers.push(await Contestant.start(each, Path.join(folder, `of-${each.name}`), await freePort()))
  }
  await warmAndLoaded(servers)
  await Promise.all(servers.splice(0).map(({ stop }) => stop()))
  if (wanted.has("start")) await starts(all.filter(({ main }) => main !== undefined), folder)
  print(all.map(({ name }) => name))
} finally {
  await Promise.all(servers.map(({ stop }) => stop()))
  Fs.rmSync(folder, { recursive: true, force: true })
}
