/** Recognizes a workflow's own jobs in a job store. An execution depends on them, so a user cancels the execution instead.
 * PURE. */
import * as WorkflowJob from "../../../contract/protocol/WorkflowJob.ts"
import type * as Job from "./Job.ts"

/** Occurs in the JSON of their elements, and of no others: an element is itself JSON, which escapes the quotes in a value. */
export const marker: string = JSON.stringify(`"url":${JSON.stringify(WorkflowJob.path)}`).slice(1, -1)

/** The number of characters to search. Only a version's reference precedes the URL. */
export const searchLength = 512

export const isElement = (json: string | undefined): boolean => json?.slice(0, searchLength).includes(marker) === true

export const isOne = ({ element }: { readonly element: unknown }): boolean =>
  typeof element === "string" && isElement(JSON.stringify(element.slice(0, searchLength)))

/** A store deletes the element of a job that succeeds, so it then identifies a workflow's job by putting this text in
 * place of its error. Unlike a new field, that needs no new format, and nodes of 0.11.0 store and replicate it too. */
export const successMark = "(workflow job)"

type Ended = Pick<Job.Job, "error" | "state">

export const isMarked = ({ error, state }: Ended): boolean => state === "succeeded" && error === successMark

/** Returns a stored job's real error. */
export const errorOf = (job: Ended): string | undefined => isMarked(job) ? undefined : job.error

/** Explains why a user may not change such a job. */
export const explainRefusal = (action: "retry" | "cancel", { held, id, queue, state }: Job.Job): string => {
  const toEnd =
    `to end the execution, find it with \`shoal workflows list ${queue}\` and run \`shoal workflows cancel ID\``
  const refusal = `cannot ${action} job ${id} because it belongs to a workflow execution; ${toEnd}`
  if (held === true) return `${refusal}. Releasing the job is safe, even after that`
  return state === "dead" ? `${refusal}. Retrying the job is safe, even after that` : refusal
}

/** Whether such a job is left out of a user's listing and counts. A dead or held one is not, because it waits for an operator. */
export const isHidden = ({ held, state }: Pick<Job.Job, "held" | "state">): boolean => state !== "dead" && held !== true

/** Returns the field that adds a number of workflow jobs to the `Job.Counts` of their state. */
export const countHidden = (state: Job.State, count: number): Pick<Job.Counts, "hidden"> =>
  count > 0 && isHidden({ state })
    ? { hidden: { waiting: 0, running: 0, succeeded: 0, cancelled: 0, [state]: count } }
    : {}
