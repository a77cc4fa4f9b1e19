/** Reports dead jobs, overdue jobs, and errors reading the job store. */
import * as Effect from "effect/Effect"
import type * as JobSchemas from "../../api/JobSchemas.ts"
import * as JobView from "../../api/JobView.ts"
import type * as Schemas from "../../api/Schemas.ts"
import type { JobStore } from "../../jobs/store/JobStore.ts"

const check = "jobs"
const maxLagMs = 5 * 60_000
const maxListed = 3

type Findings = ReadonlyArray<Schemas.Finding>

const report = (problems: ReadonlyArray<string>, remedy: string): Findings => {
  const more = problems.length > maxListed ? [`and ${problems.length - maxListed} more`] : []
  const text = [...problems.slice(0, maxListed), ...more].join("; ")
  return problems.length === 0 ? [] : [{ check, isWell: false, text, remedy }]
}

/** Returns no finding if the cluster has no jobs. */
export const evaluate = (queues: ReadonlyArray<JobSchemas.Queue>): Findings => {
  const findings = [
    ...report(
      queues.filter(({ dead }) => dead > 0).map(({ dead, function: name }) =>
        `${name} has ${dead} dead ${dead === 1 ? "job" : "jobs"}`
      ),
      "Run `shoal jobs list --state dead` to see the errors, then `shoal jobs retry ID` or `shoal jobs cancel ID`."
    ),
    ...report(
      queues.filter(({ lagMs }) => lagMs > maxLagMs).map(({ function: name, lagMs }) =>
        `the jobs of ${name} are ${Math.floor(lagMs / 60_000)} minutes behind`
      ),
      "Raise --job-concurrency, or add a node if the function is busy with synchronous calls."
    )
  ]
  return findings.length > 0 || queues.length === 0
    ? findings
    : [{ check, isWell: true, text: "no jobs are dead or overdue", remedy: null }]
}

export const examine = (store: JobStore["Service"]): Effect.Effect<Findings> =>
  Effect.match(JobView.readQueues(store), {
    onSuccess: evaluate,
    onFailure: ({ message }) =>
      report([`cannot read the job queue: ${message}`], "Check this node's log, and the database if you use --queue.")
  })
