/** Runs one job in its own temporary directory and namespaces, and judges the result. */
import { spawn, spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { createInterface } from "node:readline"
import type { CommandLine } from "../Privileges.ts"
import * as Summary from "../Summary.ts"
import * as TestRun from "../TestRun.ts"
import type * as Costs from "./Costs.ts"
import * as CpuMeter from "./CpuMeter.ts"
import * as FileReporter from "./FileReporter.ts"
import type * as Plan from "./Plan.ts"
import type { Access } from "./Task.ts"

export interface Options {
  /** The file that receives the job's output. */
  readonly log: string
  readonly env: Readonly<Record<string, string>>
  readonly hasNamespaces: boolean
}

export interface Result {
  readonly job: Plan.Job
  readonly log: string
  readonly counts: Summary.Counts
  /** The CPU time is 0 for a job without a PID namespace. */
  readonly cost: Costs.Cost
  /** The costs of its tasks, if the job passed. */
  readonly passed: Costs.Costs
}

const root = Path.resolve(import.meta.dirname, "../../..")

/** A computation may wait for most of a run before it gets a core. */
const hangTimeoutMs = { compute: 3 * 3_600_000, processes: 3_600_000, exclusive: 3_600_000 }

const unshare = ["unshare", "--pid", "--kill-child", "--mount-proc"] as const

const prefixes: Readonly<Record<Access, CommandLine>> = {
  offline: [...unshare, "--net", "sh", "-c", `ip link set lo up && exec "$@"`, "sh"],
  online: unshare,
  host: ["env"]
}

export const canUseNamespaces = (): boolean => {
  const [command, ...args] = prefixes.offline
  return spawnSync(command, [...args, "true"]).status === 0
}

/** The first process in the namespace, where it reaps orphans. It reports the start and the exit code on stdout, and
 * then stays until stdin closes, because its exit would hide the processes that the job has leaked. */
const supervisor = `echo started; "$@" </dev/null >&2; echo $?; read -r`

/** Returns the path of the `/proc` that a process sees, through the kernel's link to its root directory. */
const procOf = (pid: number | undefined): string => Path.join("/proc", String(pid), "root", "proc")

interface Exit {
  /** Null if the job was killed. */
  readonly code: number | null
  readonly cost: Costs.Cost
  readonly problems: ReadonlyArray<string>
}

const execute = async (job: Plan.Job, testRun: TestRun.TestRun, options: Options): Promise<Exit> => {
  const [task] = job.tasks
  const access = options.hasNamespaces ? task.access : "host"
  const [command, ...args] = prefixes[access]
  const line = task.command(job.tasks.flatMap(({ file }) => file ?? []))
  const problems: Array<string> = []

  Fs.writeFileSync(options.log, `$ ${line.join(" ")}\n`)
  const output = Fs.openSync(options.log, "a")
  const began = performance.now()
  const child = spawn(command, [...args, "bash", "-c", supervisor, "job", ...line], {
    cwd: root,
    env: { ...process.env, ...testRun.env, ...options.env, ...task.env },
    stdio: ["pipe", "pipe", output]
  })
  Fs.closeSync(output)
  child.on("error", ({ message }) => problems.push(message))
  if (child.stdout === null) throw new Error(`cannot start ${job.name}`)

  const timeoutMs = task.timeoutMs ?? hangTimeoutMs[task.kind]
  const timer = setTimeout(() => {
    problems.push(`the job did not finish within ${timeoutMs / 1000} s`)
    child.kill("SIGKILL")
  }, timeoutMs)

  const messages = createInterface(child.stdout)[Symbol.asyncIterator]()
  await messages.next()
  using meter = access === "host" ? undefined : CpuMeter.start(procOf(child.pid))
  const exit = await messages.next()
  clearTimeout(timer)
  const cost = { wall: (performance.now() - began) / 1000, cpu: meter?.seconds() ?? 0 }
  if (exit.done === true) return { code: null, cost, problems: [...problems, "the job was killed"] }

  const leaked = await testRun.leftovers(child.pid)
  child.stdin?.destroy()
  return { code: Number(exit.value), cost, problems: [...problems, ...leaked.map(TestRun.render)] }
}

type Verdict = Pick<Result, "counts" | "passed"> & Pick<Exit, "problems">

const judgeCommand = (job: Plan.Job, { code, cost, problems }: Exit, log: string): Verdict => {
  const counts = Summary.judge(Fs.readFileSync(log, "utf8"), problems.length > 0 ? 1 : code)
  return { counts, problems, passed: counts.failed === 0 ? { [job.tasks[0].id]: cost } : {} }
}

/** A file passes only if vitest reports it, because vitest ignores a path that matches nothing. */
const judgeFiles = (job: Plan.Job, exit: Exit, entries: ReadonlyArray<FileReporter.Entry>): Verdict => {
  const problems = [...exit.problems]
  const passed: Record<string, Costs.Cost> = {}
  let counts = Summary.none

  for (const { file, id } of job.tasks) {
    const entry = entries.find((entry) => entry.file === file)
    counts = Summary.add(counts, entry?.counts ?? Summary.failure)
    if (entry === undefined) problems.push(`${file} has no result`)
    else passed[id] = exit.cost.cpu > 0 ? entry.cost : { ...entry.cost, cpu: 0 }
  }

  if (exit.code !== 0 && counts.failed === 0) problems.push(`vitest exited with ${exit.code}`)

  // A leak or an unhandled error belongs to no file, and a failed test can hide one. So the whole job must run again.
  if (counts.failed === 0 && problems.length === 0) return { counts, passed, problems }
  return { counts: { ...counts, failed: Math.max(1, counts.failed) }, passed: {}, problems }
}

export const run = async (job: Plan.Job, options: Options): Promise<Result> => {
  const testRun = TestRun.begin()
  try {
    const report = Path.join(testRun.folder, "report.jsonl")
    const hasFiles = job.tasks[0].file !== undefined
    const env = hasFiles ? { ...options.env, [FileReporter.variable]: report, VITEST_MAX_WORKERS: "1" } : options.env

    const exit = await execute(job, testRun, { ...options, env })
    const { counts, passed, problems } = hasFiles
      ? judgeFiles(job, exit, FileReporter.read(report))
      : judgeCommand(job, exit, options.log)

    for (const problem of problems) Fs.appendFileSync(options.log, `FAILED: ${problem}\n`)
    return { job, log: options.log, counts, cost: exit.cost, passed }
  } finally {
    await testRun.end()
  }
}
