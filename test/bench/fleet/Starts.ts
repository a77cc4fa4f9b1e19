/** Measures the CPU time and memory of a cold start when no spare is ready, against a bare process or thread that
 * serves one socket. */
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { Worker } from "node:worker_threads"
import * as ProcessTree from "../functions/ProcessTree.ts"
import { sum, summarize } from "./Figures.ts"
import * as Fleet from "./Fleet.ts"

export const defaults = { functions: 40, isolation: "required" }

const bareServer = `require("node:net").createServer().listen(0, "127.0.0.1", () => process.argv[2]
  ? require("node:fs").writeSync(1, "ready")
  : require("node:worker_threads").parentPort.postMessage(1))`
const bareSandbox = ["--ro-bind", "/", "/", "--unshare-pid", "--unshare-user", "--dev", "/dev"]

export const run = async ({ functions, isolation }: typeof defaults): Promise<boolean> => {
  const names = Array.from({ length: functions }, (_, index) => `f${index}`)
  const measure = async <A>(pids: () => ReadonlyArray<number>, start: (name: string) => Promise<A>) => {
    const each = (read: (pid: number) => number): number => sum(pids().map(read)) / functions
    const [cpuBefore, mbBefore] = [each(ProcessTree.timeOf), each(ProcessTree.memoryOf)]
    const results = await Promise.all(names.map(start))
    await sleep(1000)
    const [cpu, mb] = [each(ProcessTree.timeOf) - cpuBefore, each(ProcessTree.memoryOf) - mbBefore]
    return { cpu, results, text: `${cpu.toFixed(0)} ms of CPU and ${mb.toFixed(1)} MB each` }
  }
  const node = await Fleet.start(0, isolation)
  for (const name of names) {
    const { body, status } = await Fleet.deploy(0, name, Fleet.hello(name))
    if (status !== 200) throw new Error(`the deploy failed: ${status} ${body}`)
  }
  node.kill()
  await once(node, "exit")
  await Fleet.start(0, isolation)
  await sleep(3000)
  const shoal = await measure(Fleet.processes, (name) => Fleet.request(0, `/function/${name}`))
  const instances = await Fleet.metric(0, "shoal_gateway_instances")
  console.log(`Shoal: ${shoal.text}; ${summarize(shoal.results)}; instances ${instances}`)
  await sleep(12_000)
  console.log(`then idle, per 11 s: ${(await measure(Fleet.processes, () => sleep(10_000))).text}`)

  const script = `${Fleet.scratch}/bare.cjs`
  Fs.writeFileSync(script, bareServer)
  const existing = new Set(Fleet.processes())
  const bare = isolation === "off"
    ? await measure(() => [process.pid], () => once(new Worker(script), "message"))
    : await measure(
      () => Fleet.processes().filter((pid) => !existing.has(pid)),
      () => once(spawn("bwrap", [...bareSandbox, process.execPath, script, "print"]).stdout, "data")
    )
  console.log(`bare: ${bare.text}\na cold start costs ${(shoal.cpu / bare.cpu).toFixed(1)} times the bare CPU time`)
  return shoal.results.every(({ status }) => status === 200) && shoal.cpu <= 2.5 * bare.cpu
}
