/** Request and response bodies of the schedule routes. Times are in ISO 8601 format. PURE. */
import * as Schema from "effect/Schema"
import * as Job from "../jobs/store/Job.ts"

export const LastRun = Schema.Struct({
  scheduledAt: Schema.String,
  callId: Schema.String,
  state: Schema.NullOr(Job.State),
  /** The error of the last failed attempt, if the run is dead or is being retried. */
  error: Schema.NullOr(Schema.String),
  /** Present while the run waits for another attempt. */
  retry: Schema.optionalKey(Schema.Struct({ at: Schema.String, error: Schema.String }))
})

export const Schedule = Schema.Struct({
  function: Schema.String,
  /** Identifies the schedule within its function. */
  id: Schema.String,
  cron: Schema.String,
  timezone: Schema.String,
  path: Schema.String,
  /** The command that runs instead of a call to `path`. */
  command: Schema.optionalKey(Schema.String),
  missed: Schema.String,
  missedWindowMs: Schema.Finite,
  overlap: Schema.String,
  /** The next three run times, with the time zone's offset. */
  next: Schema.Array(Schema.String),
  /** Why the schedule cannot run, if its expression or time zone is invalid on this node. */
  error: Schema.optionalKey(Schema.String),
  /** The latest run. Its `state` is null if the job has expired or cannot be found. */
  last: Schema.NullOr(LastRun),
  /** The number of runs that have been enqueued. */
  runs: Schema.Finite,
  /** The number of runs that are due but have not been enqueued yet. */
  waiting: Schema.Finite,
  /** The number of skipped runs, by reason. */
  skipped: Schema.Struct({ missed: Schema.Finite, overlap: Schema.Finite }),
  /** The most recent ranges of skipped runs, newest first. */
  skips: Schema.Array(
    Schema.Struct({ reason: Schema.String, from: Schema.String, to: Schema.String, count: Schema.Finite })
  )
})
export type Schedule = typeof Schedule.Type

export const Run = Schema.Struct({
  /** The schedule's ID or cron expression. Required if the function has several schedules. */
  schedule: Schema.optionalKey(Schema.String)
})

export const Started = Schema.Struct({ function: Schema.String, cron: Schema.String, callId: Schema.String })
export type Started = typeof Started.Type
