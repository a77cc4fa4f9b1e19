/** Loads `JobGateway` on first use, so that nodes without jobs avoid the overhead. */
import type { Options } from "./JobDelivery.ts"
import type { JobGateway } from "./JobGateway.ts"

/** Passes the `JobGateway` to a callback. Callbacks always run in order. Once the module has loaded, they run
 * synchronously. */
export type LazyJobs = (use: (jobs: JobGateway) => void) => void

export const make = (options: Options): LazyJobs => {
  let jobs: JobGateway | undefined
  const waiting: Array<(jobs: JobGateway) => void> = []
  return (use) => {
    if (jobs !== undefined) return use(jobs)
    if (waiting.push(use) > 1) return
    void import("./JobGateway.ts").then((JobGateway) => {
      jobs = JobGateway.make(options)
      for (const each of waiting.splice(0)) each(jobs)
    })
  }
}
