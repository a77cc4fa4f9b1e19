/** The deploy flags for background jobs. */
import { text, texts } from "../Cli.ts"

export const flags = {
  jobAttempts: text({
    flag: "job-attempts",
    metavar: "N",
    description: "Maximum attempts before a job is marked as dead",
    default: "10"
  }),
  jobBackoff: text({
    flag: "job-backoff",
    metavar: "DURATION",
    description: "Delay before a job's first retry; it doubles after each failure",
    default: "1s"
  }),
  jobConcurrency: text({
    flag: "job-concurrency",
    metavar: "N",
    description: "Maximum concurrent jobs across the cluster",
    default: "up to 64 per node"
  }),
  callbackHost: texts({
    flag: "callback-host",
    metavar: "HOST",
    description: "Allow job callbacks to HOST, HOST:PORT or *.HOST; repeatable"
  })
}
