/** Request and response bodies of the workflow routes. They have no payload or result, because those may have secrets.
 * Times are in ISO 8601 format. PURE. */
import * as Schema from "effect/Schema"
import { finalStates, openStates } from "../../sdk/workflow/Execution.ts"

export const State = Schema.Literals([...openStates, ...finalStates])
export type State = typeof State.Type

/** The number of a workflow's executions in one state. A final state also counts expired ones. */
export const Count = Schema.Struct({
  function: Schema.String,
  workflow: Schema.String,
  state: State,
  count: Schema.Int
})
export type Count = typeof Count.Type

export const Execution = Schema.Struct({
  id: Schema.String,
  /** An Effect workflow's idempotency key, or a plain instance's ID. It is cut to 200 bytes, and its control characters
   * are replaced. Null if it was not recorded, as by 0.11.0. */
  key: Schema.NullOr(Schema.String),
  function: Schema.String,
  workflow: Schema.String,
  state: State,
  startedAt: Schema.String,
  /** When it entered its state. */
  since: Schema.String,
  /** Its next timer, while it waits. */
  wakeAt: Schema.NullOr(Schema.String),
  /** The runs that have begun since one last ended in order. */
  attempts: Schema.Int,
  /** Set while its failure counts as a problem of the cluster. Cancelling it dismisses that. */
  isDefect: Schema.optionalKey(Schema.Boolean),
  /** Why its last run had to be repeated. */
  problem: Schema.NullOr(Schema.String)
})
export type Execution = typeof Execution.Type

export const Step = Schema.Struct({
  kind: Schema.Literals(["activity", "signal", "timer", "child"]),
  name: Schema.String,
  /** An activity's attempt, after its defects and under `Activity.retry`. */
  attempt: Schema.NullOr(Schema.Int),
  at: Schema.String,
  /** When an activity or a child ended, or when a timer fires. */
  until: Schema.NullOr(Schema.String),
  /** The name of its error. Its logs have the rest. */
  error: Schema.NullOr(Schema.String),
  /** The call that has its logs. For a child that has failed, the call that has logged that error. */
  callId: Schema.NullOr(Schema.String)
})
export type Step = typeof Step.Type

export const Detail = Schema.Struct({
  ...Execution.fields,
  /** The last 1,000, oldest first. */
  steps: Schema.Array(Step),
  /** The number of earlier steps. */
  omitted: Schema.Int,
  /** Up to ten of the deferreds, timers and children that it waits for. */
  awaits: Schema.Array(Schema.String),
  isInterrupted: Schema.Boolean,
  /** The name of the error that it failed or was suspended with. */
  error: Schema.NullOr(Schema.String),
  /** The call that is running it, or whose logs have its `error` or its `problem`. */
  callId: Schema.NullOr(Schema.String),
  parents: Schema.Array(Schema.Struct({ workflow: Schema.String, id: Schema.String }))
})
export type Detail = typeof Detail.Type

export const Cancel = Schema.Struct({
  /** Ends it at once, without running its compensations or cancelling its children. */
  force: Schema.optionalKey(Schema.Boolean)
})

/** To continue, pass `next` as the parameter `after`. */
export const Woken = Schema.Struct({ count: Schema.Int, next: Schema.NullOr(Schema.String) })

export const defaultLimit = 50
export const maxLimit = 1000
