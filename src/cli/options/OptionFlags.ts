/** The flags of `shoal deploy` and `shoal update` that set limits and options. Each key is its flag's name in camel case.
 *
 * Every command loads this file at startup, so it contains only the help. `FunctionJson` links each flag to a field. */
import { connections, jobs } from "../../contract/options/OptionDefaults.ts"
import { type Flag, type FlagText, text, texts, toggle } from "../parser/Cli.ts"

/** `usage` is a flag's name and the placeholder for its value. */
const describe = (usage: `${string} ${string}`, description: string, fallback?: string): FlagText => {
  const [flag = "", metavar = ""] = usage.split(" ")
  return { flag, metavar, description, ...(fallback === undefined ? {} : { default: fallback }) }
}
const one = (...help: Parameters<typeof describe>) => text(describe(...help))
const many = (...help: Parameters<typeof describe>) => texts(describe(...help))

export const limits = {
  timeout: one("timeout DURATION", "Timeout per call, such as 500ms", "30s"),
  memory: one(
    "memory MIB",
    "Memory limit per instance, in MiB or with a unit such as 1GiB",
    "128, or 512 for a process"
  ),
  concurrency: one("concurrency N", "Maximum concurrent calls per instance", "100, or 1000 while it mostly waits"),
  instances: one("instances N", "Maximum instances per node", "based on the CPU count"),
  minInstances: one(
    "min-instances N",
    "Number of instances to keep warm across the cluster",
    "1 for a server with a start script, or else 0"
  ),
  body: one("body SIZE", "Maximum request body size, such as 10MiB", "6MiB"),
  idle: one("idle DURATION", "Stop an instance after it has been idle this long", "5m")
}

export const flags = {
  secret: many(
    "secret NAME",
    "Expose a secret as an environment variable; use VARIABLE=@NAME to choose the variable's name"
  ),
  kv: many("kv NAME", "Bind a private key-value namespace; use NAME=NAMESPACE for a shared one; repeatable"),
  volume: many(
    "volume PATH",
    "Keep a directory or a data file of the project across restarts and deploys; repeatable"
  ),
  health: one("health PATH", "Send calls only to instances that answer PATH with a 2xx or 3xx status"),
  startupTimeout: one(
    "startup-timeout DURATION",
    "Time for an instance to start and pass its health check",
    "14s, or 10s for a worker"
  ),
  shutdownGrace: one("shutdown-grace DURATION", "Time for an instance to exit after SIGTERM", "5s, or 2s for a worker"),
  maxConnections: one(
    "max-connections N",
    "Maximum open WebSockets and long-lived streams per node",
    `${connections.max}`
  ),
  connectionIdle: one(
    "connection-idle DURATION",
    "Idle timeout for WebSockets and long-lived streams",
    `${connections.idleMs / 60_000}m`
  ),
  connectionDrain: one(
    "connection-drain DURATION",
    "Grace period for open connections during a deploy or node shutdown",
    `${connections.drainMs / 1000}s`
  ),
  longStreams: toggle("long-streams", "Exempt streaming responses from --timeout and --concurrency"),
  buffering: one("buffering on|off", "Buffer request and response bodies for slow clients", "all but live streams"),
  affinity: one("affinity KIND", "Pin each session to one instance: cookie or header:NAME"),
  singleInstance: toggle("single-instance", "Run a single instance across the cluster"),
  group: one("group NAME", "Share an instance with the other handlers in this group, which must trust each other"),
  groupChecks: one("group-checks MODE", "How often a group checks its shared objects: strict or sampled"),
  placement: one(
    "placement auto|local",
    "With local, run an instance on each node that gets calls",
    "auto, or local in a group"
  ),
  jobAttempts: one("job-attempts N", "Maximum attempts before a job is marked as dead", `${jobs.attempts}`),
  jobBackoff: one(
    "job-backoff DURATION",
    "Delay before a job's first retry; it doubles after each failure",
    `${jobs.backoffMs / 1000}s`
  ),
  jobConcurrency: one(
    "job-concurrency N",
    "Maximum concurrent jobs across the cluster",
    `up to ${jobs.concurrency} per node`
  ),
  callbackHost: many("callback-host HOST", "Allow job callbacks to HOST, HOST:PORT or *.HOST; repeatable"),
  schedule: many("schedule CRON", "Run the function on a cron schedule, such as \"0 3 * * *\"; repeatable"),
  timezone: one("timezone ZONE", "IANA time zone for schedules", "UTC"),
  schedulePath: one("schedule-path PATH", "URL path to POST to on each scheduled run", "/"),
  scheduleCommand: one("schedule-command COMMAND", "Command to run on each scheduled run, instead of a call"),
  missed: one("missed POLICY", "Missed runs to catch up on after an outage: one, all or none", "one"),
  missedWindow: one("missed-window DURATION", "Maximum delay before a missed run is skipped", "1d"),
  overlap: one("overlap POLICY", "What to do if the previous run has not finished: skip, queue or allow", "skip"),
  release: one("release COMMAND", "Command to run once before the version goes live; if it fails, so does the deploy"),
  releaseTimeout: one("release-timeout DURATION", "Time limit for the release command", "10m"),
  process: many("process NAME=COMMAND", "Background process to keep running; repeatable"),
  scale: many("scale NAME=N", "Number of copies of a background process across the cluster; repeatable", "1"),
  procfile: toggle("procfile", "Also run the Procfile's release command and background processes"),
  noWeb: toggle("no-web", "Serve no requests; without --process, run the start command as a background process"),
  domain: many("domain HOST", "Serve the function on HOST, *.HOST or HOST/PREFIX; repeatable"),
  keepPrefix: toggle("keep-prefix", "Pass the full path to the function instead of removing the route's prefix")
}

type Parsed<Flags> = { readonly [Name in keyof Flags]?: Flags[Name] extends Flag.Flag<infer Value> ? Value : never }

/** The parsed flags. They are all absent in `shoal dev`, which only reads `function.json`. */
export type Values = Parsed<typeof flags & typeof limits>
