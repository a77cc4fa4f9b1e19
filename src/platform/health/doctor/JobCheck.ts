/** Reports dead jobs, overdue jobs, and errors reading the job store. */
import * as Effect from "effect/Effect"
import type * as JobSchemas from "../../api/JobSchemas.ts"
import * as JobView from "../../api/JobView.ts"
import type { JobStore } from "../../jobs/store/JobStore.ts"
import * as Check from "./Check.ts"

const check = "jobs"
const maxLagMs = 5 * 60_000

const describeDead = ({ dead, function: name }: JobSchemas.Queue): Check.Problem =>
  Check.failure(
    check,
    `${name} dead`,
    `${name} has ${dead} dead ${dead === 1 ? "job" : "jobs"}`,
    "Run `shoal jobs list --state dead` to see the errors, then `shoal jobs retry ID` or `shoal jobs cancel ID`."
  )

const describeLag = ({ function: name, lagMs }: JobSchemas.Queue): Check.Problem =>
  Check.failure(
    check,
    `${name} lag`,
    `the jobs of ${name} are ${Math.floor(lagMs / 60_000)} minutes behind`,
    "Raise --job-concurrency, or add a node if the function is busy with synchronous calls."
  )

type IsRemoved = (name: string) => boolean

/** Only a warning, because the removal may have been meant to end them. */
const describeOrphans = ({ dead, function: name }: JobSchemas.Queue): Check.Problem =>
  Check.warning(
    check,
    `${name} orphans`,
    `${name} was removed, and has ${dead} dead ${dead === 1 ? "job" : "jobs"}`,
    `To run them, deploy a function named ${name} and run \`shoal jobs retry ${name} --all\`. ` +
      `To discard them, run \`shoal remove ${name} --cancel-jobs\`.`
  )

/** Returns nothing if the cluster has no jobs. */
export const evaluate = (all: ReadonlyArray<JobSchemas.Queue>, isRemoved: IsRemoved): Check.Results => {
  const queues = all.filter((queue) => !isRemoved(queue.function))
  const dead = queues.filter(({ dead }) => dead > 0).map((_) => Check.about(_.function, describeDead(_)))
  const late = queues.filter(({ lagMs }) => lagMs > maxLagMs).map((_) => Check.about(_.function, describeLag(_)))
  const orphans = all.filter((queue) => queue.dead > 0 && isRemoved(queue.function)).map(describeOrphans)
  return queues.length === 0
    ? orphans
    : Check.orPass([...dead, ...late, ...orphans], check, "no jobs are dead or overdue")
}

export const examine = (store: JobStore["Service"], isRemoved: IsRemoved): Effect.Effect<Check.Results> =>
  Effect.match(JobView.readQueues(store), {
    onSuccess: (queues) => evaluate(queues, isRemoved),
    onFailure: ({ message }) => [
      Check.failure(
        check,
        "queue",
        `cannot read the job queue: ${message}`,
        "Check this node's log, and the database if you use --queue."
      )
    ]
  })
