/** The job that delivers an event to a workflow execution. A function, its gateway and the admin API must agree on it. PURE. */
import * as TypedJobs from "./TypedJobs.ts"

/** No job of an app can have this name. */
export const name = ".workflow"

export const path: string = TypedJobs.prefix + name

/** Marks the response of a workflow engine. A version without one might answer any path with status 200. */
export const handledHeader = "x-workflow-handled"
