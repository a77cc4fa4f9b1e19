/** Measures the CPU time and memory of a cold start when no spare is ready, against a bare process or thread that
 * serves one socket. Also measures the CPU time of idle instances, and the latency of single cold starts. */
import * as Effect from "effect/Effect"
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { Worker } from "node:worker_threads"
import * as KernelFiles from "../../../src/library/os/KernelFiles.ts"
import * as Bundler from "../../../src/platform/bundler/Bundler.ts"
import * as Corpus from "../../packages/Corpus.ts"
import * as ProcessTree from "../functions/ProcessTree.ts"
import { quantile, sum, summarize } from "./Figures.ts"
import * as Fleet from "./Fleet.ts"

/** `file` is a handler to deploy instead of a trivial one. Instances are idle for `settle` seconds before `idle` more
 * are measured, because a node shrinks its heap once, about 30 seconds after it starts. */
export const defaults = { functions: 40, isolation: "required", file: "", settle: 40, idle: 10 }

/** Each round calls this many cold functions in turn, which is one more than a node has spares. */
const [rounds, perRound] = [5, 3]

const bareServer = `require("node:net").createServer().listen(0, "127.0.0.1", () => process.argv[2]
  ? require("node:fs").writeSync(1, "ready")
  : require("node:worker_threads").parentPort.postMessage(1))`
const bareSandbox = ["--ro-bind", "/", "/", "--unshare-pid", "--unshare-user", "--dev", "/dev"]

/** Bundles a handler with Effect and the packages that it imports from `test/packages`. */
const bundle = async (file: string): Promise<string> => {
  const project = Path.join(Fleet.scratch, "project")
  const entry = Path.join(project, Path.basename(file))
  const imported = Fs.readFileSync(file, "utf8").matchAll(/ from "(?!effect|node:)([^"]+)"/g)
  const packages = [...imported].map(([, name = ""]) => name)
  Fs.cpSync(file, entry)
  if (packages.length > 0) Corpus.addTo(project, packages)
  else Fs.symlinkSync(Path.resolve(import.meta.dirname, "../../../node_modules"), Path.join(project, "node_modules"))
  const { code } = await Effect.runPromise(Bundler.bundle(entry, { runtime: "worker" }))
  console.log(`the bundle has ${(code.length / 1024).toFixed(0)} KiB`)
  return Buffer.from(code).toString()
}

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

const measureLatency = async (names: ReadonlyArray<string>): Promise<void> => {
  const replies = await Fleet.inTurn(names.entries(), async ([index, name]) => {
    if (index % perRound === 0) await sleep(1000)
    return Fleet.request(0, `/function/${name}`)
  })
  for (const [start, all] of Map.groupBy(replies, ({ headers }) => headers["x-shoal-start"])) {
    console.log(`a ${start} start takes ${quantile(all.map(({ ms }) => ms), 0.5).toFixed(0)} ms (${all.length} calls)`)
  }
}

export const run = async ({ file, functions, idle, isolation, settle }: typeof defaults): Promise<boolean> => {
  const code = file === "" ? undefined : await bundle(file)
  const singles = Array.from({ length: rounds * perRound }, (_, index) => `single${index}`)
  const names = Array.from({ length: functions }, (_, index) => `f${index}`)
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
  for (const name of [...names, ...singles]) {
    await Fleet.mustDeploy(name, code === undefined ? Fleet.hello(name) : `/* ${name} */${code}`)
  }
  await Fleet.stop(0)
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
  await measureLatency(singles)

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
  return shoal.results.every(({ status }) => status === 200) &&
    (code !== undefined || shoal.cpu <= (isolation === "off" ? 2 : 2.5) * bare.cpu)
}
