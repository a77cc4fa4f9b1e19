/** Request and response bodies of the job routes. Times are in ISO 8601 format. PURE. */
import * as Schema from "effect/Schema"
import { State } from "../jobs/store/Job.ts"

export const Job = Schema.Struct({
  /** The call ID. */
  id: Schema.String,
  function: Schema.String,
  state: State,
  /** The number of attempts started. */
  attempts: Schema.Finite,
  createdAt: Schema.String,
  updatedAt: Schema.String,
  /** When the next attempt is due. Null unless the job is waiting. */
  runAt: Schema.NullOr(Schema.String),
  /** Why the most recent failed attempt failed: the first line of its exception, or else its status or reason. */
  error: Schema.NullOr(Schema.String),
  /** The node that owns the job. Null for jobs in PostgreSQL. */
  node: Schema.NullOr(Schema.String),
  /** True if a waiting job does not run until it is released, because it may have finished while its node was away. */
  held: Schema.optionalKey(Schema.Boolean)
})
export type Job = typeof Job.Type

/** A job's stored request. Header and query values that could be credentials are redacted. */
export const Request = Schema.Struct({
  /** The alias or `@version` that the caller asked for. */
  ref: Schema.NullOr(Schema.String),
  path: Schema.String,
  headers: Schema.Record(Schema.String, Schema.String),
  /** Base64 if the body is not valid UTF-8. */
  body: Schema.String,
  bodyEncoding: Schema.Literals(["utf8", "base64"]),
  /** The origin of the callback URL. */
  callback: Schema.NullOr(Schema.String)
})
export type Request = typeof Request.Type

/** `request` is null once the job has succeeded. */
export const Detail = Schema.Struct({ ...Job.fields, request: Schema.NullOr(Request) })
export type Detail = typeof Detail.Type

/** The number of a function's jobs in each state. Finished jobs are counted until they expire. */
export const Queue = Schema.Struct({
  function: Schema.String,
  waiting: Schema.Finite,
  running: Schema.Finite,
  succeeded: Schema.Finite,
  dead: Schema.Finite,
  cancelled: Schema.Finite,
  /** Omitted if no jobs are held. */
  held: Schema.optionalKey(Schema.Finite),
  /** How long ago the most overdue waiting job should have started. */
  lagMs: Schema.Finite
})
export type Queue = typeof Queue.Type

export const queueFilter = {
  /** Also counts the jobs that workflows run for themselves. By default, only their dead and held ones count. */
  workflows: Schema.optionalKey(Schema.Literals(["true", "false"]))
}

export const defaultLimit = 50

export const filter = {
  function: Schema.optionalKey(Schema.String),
  state: Schema.optionalKey(Schema.Array(State)),
  /** Selects only the held jobs, or only the others. */
  held: Schema.optionalKey(Schema.Literals(["true", "false"]))
}
