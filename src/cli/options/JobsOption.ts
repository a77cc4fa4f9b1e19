/** Reads the job settings of a deploy from flags and from the `jobs` field of `function.json`. */
import * as Effect from "effect/Effect"
import * as Jobs from "../../functions/options/Jobs.ts"
import { decodeFlag, decodeMs, make } from "./DeployOption.ts"

export const option = make({
  fields: { jobs: Jobs.Jobs },
  resolve: Effect.fnUntraced(function*({ callbackHost = [], jobAttempts, jobBackoff, jobConcurrency }, file) {
    const { callbackHosts: listed = [], ...jobs } = file.jobs ?? {}
    if (jobAttempts !== undefined) jobs.attempts = yield* decodeFlag("job-attempts", Jobs.Attempts, Number(jobAttempts))
    if (jobBackoff !== undefined) jobs.backoffMs = yield* decodeMs("job-backoff", jobBackoff, Jobs.BackoffMs)
    if (jobConcurrency !== undefined) {
      jobs.concurrency = yield* decodeFlag("job-concurrency", Jobs.Concurrency, Number(jobConcurrency))
    }
    const hosts = [...new Set([...listed, ...callbackHost.map((host) => host.toLowerCase())])].sort()
    const callbackHosts = yield* decodeFlag("callback-host", Jobs.CallbackHosts, hosts)
    const all = callbackHosts.length === 0 ? jobs : { ...jobs, callbackHosts }
    return Object.keys(all).length === 0 ? {} : { jobs: all }
  })
})
