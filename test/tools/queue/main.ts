/** Runs CI's tests from one queue: `node test/tools/queue/main.ts --help`.
 *
 * The package is packed and installed once, and every job uses that installation. The last line of output is the total:
 * `N passed, N failed`. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import * as Installed from "../Installed.ts"
import * as Programs from "../Programs.ts"
import * as Summary from "../Summary.ts"
import * as TestRun from "../TestRun.ts"
import * as Changes from "./Changes.ts"
import * as Costs from "./Costs.ts"
import * as History from "./History.ts"
import * as JobProcess from "./JobProcess.ts"
import type * as Plan from "./Plan.ts"
import * as Queue from "./Queue.ts"
import * as Report from "./Report.ts"
import * as Selection from "./Selection.ts"
import * as Suites from "./Suites.ts"
import type { Task } from "./Task.ts"

const installation: Task = {
  id: "package",
  suite: "package",
  levels: [],
  kind: "processes",
  access: "online",
  needs: [],
  command: () => [process.execPath, "test/tools/InstallMain.ts"]
}

const programsOf = (jobs: ReadonlyArray<Plan.Job>): ReadonlyArray<Programs.Name> => {
  const needed = jobs.flatMap(({ tasks }) => tasks).flatMap(({ needs }) => needs)
  return needed.length > 0 ? ["ip", "unshare", ...needed] : []
}

const run = async ({ isBase, jobs, lanes, shouldRecord }: Selection.Selection): Promise<void> => {
  const hasNamespaces = JobProcess.canUseNamespaces()
  if (!hasNamespaces) {
    if (shouldRecord) throw new Selection.UsageError("--record measures CPU time in PID namespaces, which needs root")
    console.log("Without root on Linux, some tests fail or are skipped, and jobs with processes run one at a time.")
  }
  const missing = Programs.describeMissing(programsOf(jobs))
  if (missing !== undefined) console.log(`${missing} Or use .ci/run, which installs everything that the tests need.`)

  // A package from elsewhere says nothing about this working tree.
  const tree = isBase && !Installed.isShared() ? Changes.snapshot(Installed.root) : undefined
  const logs = History.beginRun()
  // Running one test by name must not drop the other failures.
  const listed = new Set([
    ...History.read().unfinished ?? [],
    ...jobs.flatMap(({ tasks }) => tasks.map(({ id }) => id))
  ])
  const unfinished = listed.intersection(new Set(Suites.tasks.map(({ id }) => id)))
  History.update({ unfinished: [...unfinished] })
  console.log(`Jobs: ${jobs.length}. Lanes: ${lanes}. Logs: ${Path.relative(".", logs)}`)

  const env = {
    [Installed.variable]: process.env[Installed.variable] ?? Installed.cachedPrefix(),
    NODE_COMPILE_CACHE: TestRun.begin().folder,
    NO_COLOR: "1"
  }
  const results: Array<JobProcess.Result> = []
  const runJob = async (job: Plan.Job): Promise<JobProcess.Result> => {
    const log = Path.join(logs, `${job.name.replace(/^test\//, "").replace(/[^\w.+]+/g, "-")}.log`)
    const result = await JobProcess.run(job, { log, env, hasNamespaces })
    results.push(result)

    for (const id of Object.keys(result.passed)) unfinished.delete(id)
    History.update({ unfinished: [...unfinished] })
    const { cost, counts, passed } = result
    Fs.appendFileSync(Path.join(logs, "results.jsonl"), `${JSON.stringify({ job: job.name, counts, cost, passed })}\n`)

    const done = results.filter(({ job }) => jobs.includes(job)).length
    console.log(`${`${done}/${jobs.length}`.padStart(7)}  ${Report.progress(result)}`)
    if (counts.failed > 0) console.log(Report.failure(result))
    return result
  }

  const install = async (): Promise<boolean> =>
    Installed.isShared() || (await runJob({ name: "package", tasks: [installation], seconds: 0 })).counts.failed === 0
  const unstarted = await Queue.drain(jobs, { hasNamespaces, lanes, install, run: runJob })

  const { [installation.id]: _, ...measured }: Costs.Costs = Object.assign({}, ...results.map(({ passed }) => passed))
  if (hasNamespaces) console.log(`\n${Report.costs(measured)}`)
  if (shouldRecord) Costs.record(measured, Suites.tasks.map(({ id }) => id))

  const { text, total } = Report.conclude({ results, unstarted, declared: Suites.tasks })
  const advice = total.failed > 0 ? " To rerun only the failures, use --failed." : ""
  console.log(`\n${text}\n\nFinished in ${process.uptime().toFixed(0)} s.${advice}\n${Summary.render(total)}`)
  if (total.failed > 0) process.exitCode = 1
  else if (tree !== undefined) History.update({ passedTree: tree })
}

try {
  const selection = Selection.select(process.argv.slice(2), History.read())
  const { action, jobs, note } = selection
  if (note !== undefined) console.log(note)

  if (action === "help") console.log(Selection.usage)
  else if (action === "list") console.log(jobs.map(Report.planned).join("\n"))
  else if (action === "programs") console.log(Programs.missingPackages(programsOf(jobs)).join("\n"))
  else if (jobs.length === 0) console.log(`No task is selected.\n${Summary.render(Summary.none)}`)
  else await run(selection)
} catch (error) {
  if (!(error instanceof Selection.UsageError)) throw error
  console.error(error.message)
  process.exitCode = 2
}
