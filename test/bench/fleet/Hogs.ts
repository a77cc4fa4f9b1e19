/** Measures how long the node waits for a core beside functions that compute without pause. */
import { execFile } from "node:child_process"
import * as Fs from "node:fs"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { promisify } from "node:util"
import * as KernelFiles from "../../../src/os/process/KernelFiles.ts"
import * as Goal from "../Goal.ts"
import { quantile, sum, summarize } from "./Figures.ts"
import * as Fleet from "./Fleet.ts"

/** `kind` is `handler`, `app` or `command`. */
export const defaults = { functions: 20, seconds: 10, kind: "handler", isolation: "required", root: 1 }

/** The longest acceptable wait per millisecond of the node's work. */
const goalMs = 4
/** How long the functions run before the measurement, and at least how long after it. */
const marginMs = 1000

interface Scheduled {
  readonly ranMs: number
  readonly waitedMs: number
}

const readThreads = (pid: number | undefined, file: string): ReadonlyArray<string> =>
  Fs.globSync(`/proc/${pid}/task/*/${file}`).map((path) => KernelFiles.read(path))

const readScheduled = (pid: number | undefined): Scheduled => {
  const threads = readThreads(pid, "schedstat").map((text) => text.split(" "))
  const total = (field: number): number => sum(threads.map((fields) => Number(fields[field] ?? 0))) / 1e6
  return { ranMs: total(0), waitedMs: total(1) }
}

/** Counts the threads outside the node that are running or waiting for a core. */
const countBusy = (node: number | undefined): number =>
  Fleet.processes().filter((pid) => pid !== node).flatMap((pid) => readThreads(pid, "status"))
    .filter((status) => /^State:\s+R/m.test(status)).length

/** Deploys for the process runtime, which needs the CLI. */
const deployApp = async (name: string, code: string, flags: ReadonlyArray<string> = []): Promise<void> => {
  const project = `${Fleet.scratch}/${name}`
  Fs.mkdirSync(project)
  Fs.writeFileSync(`${project}/package.json`, JSON.stringify({ name, scripts: { start: "node index.mjs" } }))
  Fs.writeFileSync(`${project}/index.mjs`, code)
  await promisify(execFile)(process.execPath, [Fleet.cli, "deploy", project, "--server", Fleet.urlOf(0), ...flags])
}

/** Resolves once the functions are starting to compute. Commands have no `calls`, and run until the scenario ends. */
const startHogs = async (
  { functions, kind, seconds }: typeof defaults
): Promise<{ readonly calls: ReadonlyArray<Promise<Fleet.Reply>> }> => {
  if (kind === "command") {
    await deployApp("hogs", "", ["--no-web", "--process", "hog=while :; do :; done", "--scale", `hog=${functions}`])
    await sleep(5 * marginMs)
    return { calls: [] }
  }
  const spin = `for (const end = Date.now() + ${1000 * seconds + 3 * marginMs}; Date.now() < end;);`
  const server = `import { createServer } from "node:http"
    createServer(({ url }, response) => { if (url.endsWith("?spin")) ${spin} response.end() }).listen(process.env.PORT)`
  const names = Array.from({ length: functions }, (_, index) => `f${index}`)
  await Fleet.inTurn(names, (name) =>
    kind === "app"
      ? deployApp(name, server)
      : Fleet.mustDeploy(name, `export default () => { ${spin} return new Response("${name}") }`))
  return { calls: names.map((name) => Fleet.request(0, `/function/${name}?spin`)) }
}

export const run = async (options: typeof defaults): Promise<boolean> => {
  const { functions, isolation, kind, root, seconds } = options
  const { pid } = await Fleet.start(0, isolation, { isRoot: root === 1 })
  const { calls } = await startHogs(options)
  await sleep(marginMs)
  const before = readScheduled(pid)
  const times: Array<number> = []
  for (const end = performance.now() + 1000 * seconds; performance.now() < end; await sleep(5)) {
    times.push((await Fleet.request(0, "/metrics")).ms)
  }
  const after = readScheduled(pid)
  const busy = countBusy(pid)
  const replies = await Promise.all(calls)
  const waitMs = (after.waitedMs - before.waitedMs) / (after.ranMs - before.ranMs)
  console.log(
    `${busy} busy threads for ${functions} ${kind}s${calls.length > 0 ? `; calls ${summarize(replies)}` : ""}`
  )
  console.log(
    `/metrics takes ${quantile(times, 0.5).toFixed(0)} ms,`,
    `and the node waits ${waitMs.toFixed(1)} ms for a core per ms of work`
  )
  Goal.report(`the node waits at most ${goalMs} ms per ms of work`, waitMs <= goalMs)
  return busy >= functions && replies.every(({ status }) => status === 200)
}
