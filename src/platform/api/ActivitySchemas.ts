/** Response bodies that say how functions are doing. They are summed over all nodes. PURE. */
import * as Schema from "effect/Schema"

const Measured = Schema.NullOr(Schema.Finite)

/** The calls of a period. A latency is the time until the response began, and is null if there were no calls. */
export const Figures = Schema.Struct({
  calls: Schema.Finite,
  /** Calls that ended in a 5xx response, or that were rejected because the function was overloaded. */
  errors: Schema.Finite,
  /** Calls whose callers left before the response began. */
  abandoned: Schema.Finite,
  p50Ms: Measured,
  p99Ms: Measured,
  /** The mean wait for an instance to start. */
  startMs: Measured,
  /** The mean wait for a free instance, including the way to another node. */
  queueMs: Measured,
  /** The mean time in the function. */
  execMs: Measured,
  /** The size of the largest instance, or null if none is running. */
  memoryMb: Measured
})
export type Figures = typeof Figures.Type

/** A function's last five minutes and the present one. */
export const Activity = Schema.Struct({
  ...Figures.fields,
  /** `failing`: the `calls` check fails. `degraded`: some calls keep failing. `slow`: the `latency` check warns. */
  health: Schema.Literals(["failing", "degraded", "slow", "ok"]),
  /** An ISO 8601 timestamp, or null if no call is on record. */
  lastCallAt: Schema.NullOr(Schema.String),
  /** Why the figures may lack calls, or null if they are complete. */
  partial: Schema.NullOr(Schema.String)
})
export type Activity = typeof Activity.Type

/** A function's last hour. */
export const History = Schema.Struct({
  ...Activity.fields,
  problems: Schema.Array(Schema.Struct({ isWarning: Schema.Boolean, text: Schema.String, remedy: Schema.String })),
  /** The recent calls by status class. An abandoned call has none. */
  statuses: Schema.optionalKey(Schema.Struct({
    "1xx": Schema.Finite,
    "2xx": Schema.Finite,
    "3xx": Schema.Finite,
    "4xx": Schema.Finite,
    "5xx": Schema.Finite
  })),
  /** How other work has recently ended. `kind` is `abandoned`, `body`, `job`, `task`, or `schedule` and its ID. */
  work: Schema.optionalKey(Schema.Array(Schema.Struct({
    kind: Schema.String,
    succeeded: Schema.Finite,
    failed: Schema.Finite,
    lastSuccessAt: Schema.NullOr(Schema.String)
  }))),
  /** One entry for each minute on record, oldest first. The last one is still in progress. */
  minutes: Schema.Array(Schema.Struct({ at: Schema.String, ...Figures.fields, isPartial: Schema.Boolean })),
  /** The recent figures of each version that has any. */
  versions: Schema.Array(Schema.Struct({ version: Schema.String, ...Figures.fields })),
  /** Up to ten calls, however old, newest first. `result` is `ok`, `abandoned`, a 5xx status or an error reason. */
  lastCalls: Schema.Array(
    Schema.Struct({ at: Schema.String, version: Schema.String, ms: Schema.Finite, result: Schema.String })
  )
})
export type History = typeof History.Type

/** The recent calls of all functions that the caller may see. */
export const Totals = Schema.Struct({
  calls: Schema.Finite,
  errors: Schema.Finite,
  abandoned: Schema.Finite,
  /** The rate over the last one to two minutes. */
  perSecond: Schema.Finite,
  /** The numbers of functions that are failing, and that are degraded or slow. */
  failing: Schema.Finite,
  warnings: Schema.Finite,
  partial: Activity.fields.partial
})
export type Totals = typeof Totals.Type
