/** The description of a stored job, shared by the job stores, their RPCs and the admin API. PURE. */
import * as Schema from "effect/Schema"

/** A `waiting` job may be delayed or backing off. A `dead` job has failed and will not be retried automatically. */
export const State = Schema.Literals(["waiting", "running", "succeeded", "dead", "cancelled"])
export type State = typeof State.Type

export const isFinished = (state: State): boolean => state !== "waiting" && state !== "running"

/** A job without its element (the queued payload). Times are in milliseconds since the Unix epoch. */
export const Job = Schema.Struct({
  id: Schema.String,
  queue: Schema.String,
  state: State,
  /** The number of attempts started. */
  attempts: Schema.Finite,
  createdAt: Schema.Finite,
  updatedAt: Schema.Finite,
  /** The earliest time for the next attempt. */
  runAt: Schema.Finite,
  /** The error from the most recent failed attempt. */
  error: Schema.optional(Schema.String),
  /** The node that owns the job. Jobs in PostgreSQL have no owner. */
  node: Schema.optional(Schema.String),
  /** True if the job is waiting for an operator, because it may have finished while its node was away. */
  held: Schema.optional(Schema.Boolean)
})
export type Job = typeof Job.Type

export const Filter = Schema.Struct({
  queue: Schema.optional(Schema.String),
  /** Selects any of these queues. A node of 0.11.0 ignores it, so check the result. */
  queues: Schema.optional(Schema.Array(Schema.String)),
  states: Schema.optional(Schema.Array(State)),
  /** Selects only the held jobs, or only the others. */
  held: Schema.optional(Schema.Boolean),
  idPrefix: Schema.optional(Schema.String),
  /** Leaves out the jobs that `WorkflowJobs.isHidden` describes. */
  hidesWorkflows: Schema.optional(Schema.Boolean),
  /** Continues a listing after this job. */
  after: Schema.optional(Schema.Struct({ createdAt: Schema.Finite, id: Schema.String })),
  /** Capped at `maxListed`. */
  limit: Schema.Finite
})
export type Filter = typeof Filter.Type

export const maxListed = 1000

/** The number of a workflow's own jobs in each state that hides them. See `WorkflowJobs.isHidden`. */
export const Hidden = Schema.Struct({
  waiting: Schema.Finite,
  running: Schema.Finite,
  succeeded: Schema.Finite,
  cancelled: Schema.Finite
})
export type Hidden = typeof Hidden.Type

/** The number of jobs in each state in one queue. */
export const Counts = Schema.Struct({
  queue: Schema.String,
  waiting: Schema.Finite,
  running: Schema.Finite,
  succeeded: Schema.Finite,
  dead: Schema.Finite,
  cancelled: Schema.Finite,
  /** Held jobs are not counted as waiting. */
  held: Schema.optional(Schema.Finite),
  /** The part of these counts that users do not see. Absent if there is none, and from a node of 0.11.0. */
  hidden: Schema.optional(Hidden),
  /** The earliest `runAt` of the waiting jobs, which is in the future if all of them are delayed. */
  nextRunAt: Schema.optional(Schema.Finite)
})
export type Counts = typeof Counts.Type

/** The maximum length of an element's JSON, in UTF-16 code units. It leaves room for a 1 MiB body in base64. */
export const maxElementLength = 1536 * 1024
