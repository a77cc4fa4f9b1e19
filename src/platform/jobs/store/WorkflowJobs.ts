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

/** Whether such a job is left out of a user's listing. A dead or held one is not, because it waits for an operator. */
export const isHidden = ({ held, state }: Pick<Job.Job, "held" | "state">): boolean => state !== "dead" && held !== true
