/** Measures the CPU time and memory of a cold start when no spare is ready, against a bare process or thread that
 * serves one socket. Also measures the CPU time of idle instances, and the latency of single cold starts. */
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { Worker } from "node:worker_threads"
import * as KernelFiles from "../../../src/os/process/KernelFiles.ts"
import * as SavedWarmSet from "../../../src/platform/placement/SavedWarmSet.ts"
import * as ProcessTree from "../functions/ProcessTree.ts"
import * as Goal from "../Goal.ts"
import { quantile, sum, summarize } from "./Figures.ts"
import * as Fleet from "./Fleet.ts"
import * as Handlers from "./Handlers.ts"

/** `file` is a handler to deploy instead of a trivial one. Instances are idle for `settle` seconds before `idle` more
 * are measured, because a node shrinks its heap once, about 30 seconds after it starts. With `group`, more
 * functions are deployed into that group, to measure their first calls. */
export const defaults = { functions: 40, isolation: "required", file: "", group: "", settle: 40, idle: 10 }

/** Each round calls this many cold functions in turn, which is one more than a node has spares. */
const [rounds, perRound] = [5, 3]

const bareServer = `require("node:net").createServer().listen(0, "127.0.0.1", () => process.argv[2]
  ? require("node:fs").writeSync(1, "ready")
  : require("node:worker_threads").parentPort.postMessage(1))`
const bareSandbox = ["--ro-bind", "/", "/", "--unshare-pid", "--unshare-user", "--dev", "/dev"]

/** Returns the CPU time of a process's live threads in milliseconds. Unlike `timeOf`, it is not rounded down to ticks. */
const exactTimeOf = (pid: number): number =>
  sum(Fs.globSync(`/proc/${pid}/task/*/schedstat`).map((path) => parseInt(KernelFiles.read(path)) || 0)) / 1e6

/** Returns the CPU time of the node and its instances, in milliseconds per second. */
const measureRate = async (seconds: number): Promise<number> => {
  const read = (): number => sum(Fleet.processes().map(exactTimeOf))
  const [before, began] = [read(), performance.now()]
  await sleep(1000 * seconds)
  return 1000 * (read() - before) / (performance.now() - began)
}

const medianMs = (replies: ReadonlyArray<Fleet.Reply>): number => quantile(replies.map(({ ms }) => ms), 0.5)

/** Returns the latency of a start without a spare. */
const measureLatency = async (names: ReadonlyArray<string>): Promise<number> => {
  const replies = await Fleet.inTurn(names.entries(), async ([index, name]) => {
    if (index % perRound === 0) await sleep(1000)
    return Fleet.request(0, `/function/${name}`)
  })
  for (const [start, all] of Map.groupBy(replies, ({ headers }) => headers["x-shoal-start"])) {
    console.log(`a ${start} start takes ${medianMs(all).toFixed(0)} ms (${all.length} calls)`)
  }
  return medianMs(replies.filter(({ headers }) => headers["x-shoal-start"] === "cold"))
}

/** Calls each member of a group for the first time. The first call starts the group, and is not counted. */
const measureMembers = async (names: ReadonlyArray<string>, coldMs: number): Promise<ReadonlyArray<Fleet.Reply>> => {
  const replies = await Fleet.inTurn(names, (name) => sleep(200).then(() => Fleet.request(0, `/function/${name}`)))
  const loaded = replies.slice(1).filter(({ headers }) => headers["x-shoal-start"] !== "warm")
  console.log(
    `a member's first call in a running group takes ${medianMs(loaded).toFixed(1)} ms (${loaded.length} calls),`,
    `${(medianMs(loaded) / coldMs).toFixed(2)} of a start without a spare`
  )
  return replies
}

export const run = async ({ file, functions, group, idle, isolation, settle }: typeof defaults): Promise<boolean> => {
  const code = file === "" ? undefined : await Handlers.bundle(file)
  const singles = Array.from({ length: rounds * perRound }, (_, index) => `single${index}`)
  const names = Array.from({ length: functions }, (_, index) => `f${index}`)
  const members = group === "" ? [] : singles.map((name) => `member-${name}`)
  const codeOf = (name: string): string => code === undefined ? Fleet.hello(name) : `/* ${name} */${code}`
  const measure = async <A>(pids: () => ReadonlyArray<number>, start: (name: string) => Promise<A>) => {
    const read = () =>
      [ProcessTree.timeOf, exactTimeOf, ProcessTree.memoryOf].map((of) => sum(pids().map(of)) / functions)
    const before = read()
    const results = await Promise.all(names.map(start))
    await sleep(1000)
    const [cpu = 0, exact = 0, mb = 0] = read().map((value, index) => value - (before[index] ?? 0))
    const text = `${cpu.toFixed(0)} ms of CPU (${exact.toFixed(0)} without rounding) and ${mb.toFixed(1)} MB each`
    return { cpu, exact, results, text }
  }
  await Fleet.start(0, isolation)
  for (const name of [...names, ...singles]) await Fleet.mustDeploy(name, codeOf(name))
  for (const name of members) await Fleet.mustDeploy(name, codeOf(name), { group })
  await Fleet.stop(0)
  // Otherwise, the node would start the functions before they are called.
  for (const file of Fs.globSync(`${Fleet.scratch}/n0/**/${SavedWarmSet.path}`)) Fs.rmSync(file)
  await Fleet.start(0, isolation)
  await sleep(3000)
  const emptyRate = await measureRate(idle)
  const shoal = await measure(Fleet.processes, (name) => Fleet.request(0, `/function/${name}`))
  const instances = await Fleet.metric(0, "shoal_gateway_instances")
  console.log(`Shoal: ${shoal.text}; ${summarize(shoal.results)}; instances ${instances}`)
  await sleep(1000 * settle)
  const rate = await measureRate(idle)
  const rates = `${rate.toFixed(1)} in all, and ${emptyRate.toFixed(1)} with no instances`
  console.log(`then idle: ${((rate - emptyRate) / functions).toFixed(2)} ms of CPU per second each (${rates})`)
  const coldMs = await measureLatency(singles)
  const firstCalls = group === "" ? [] : await measureMembers(members, coldMs)

  const script = `${Fleet.scratch}/bare.cjs`
  Fs.writeFileSync(script, bareServer)
  const existing = new Set(Fleet.processes())
  const bare = isolation === "off"
    ? await measure(() => [process.pid], () => once(new Worker(script), "message"))
    : await measure(
      () => Fleet.processes().filter((pid) => !existing.has(pid)),
      () => once(spawn("bwrap", [...bareSandbox, process.execPath, script, "print"]).stdout, "data")
    )
  const ratios = `${(shoal.cpu / bare.cpu).toFixed(1)} times the bare CPU time`
  console.log(
    `bare: ${bare.text}\na cold start costs ${ratios} (${(shoal.exact / bare.exact).toFixed(1)} without rounding)`
  )
  const goal = isolation === "off" ? 2 : 2.5
  if (code === undefined) Goal.report(`at most ${goal} times the bare CPU time`, shoal.cpu <= goal * bare.cpu)
  return [...shoal.results, ...firstCalls].every(({ status }) => status === 200)
}
