/** The job that delivers an event to a workflow execution. A function, its gateway and the admin API must agree on it. PURE. */
import * as TypedJobs from "./TypedJobs.ts"

/** No job of an app can have this name. */
export const name = ".workflow"

export const path: string = TypedJobs.prefix + name

/** The limit on its body, which is that of the queue. `--body` does not apply. */
export const maxBytes = 1024 * 1024

/** Whether a job's URL might reach the engine, also in a function that strips a prefix or decodes its path. */
export const isReserved = (url: string): boolean =>
  url.replace(/%([0-7][\da-f])/gi, (_, code: string) => String.fromCharCode(parseInt(code, 16)))
    .replace(/\/{2,}/g, "/").toLowerCase().includes(path)

/** Marks the response of a workflow engine. A version without one might answer any path with status 200. */
export const handledHeader = "x-workflow-handled"
