/** The status of a function's tasks, as reported by a node. PURE. */
import * as Schema from "effect/Schema"

/** One copy of a background process. */
export const Copy = Schema.Struct({
  process: Schema.String,
  version: Schema.String,
  /** `waiting`: another copy must stop first. `restarting`: the copy has exited and is backing off. */
  state: Schema.Literals(["waiting", "starting", "running", "restarting", "stopping"]),
  /** How often the copy has exited unexpectedly. */
  restarts: Schema.Int,
  lastExit: Schema.optionalKey(Schema.String)
})
export type Copy = typeof Copy.Type

export const Status = Schema.Struct({
  copies: Schema.Array(Copy),
  /** Set while a deploy on the node requests or holds the function's release lock. */
  claim: Schema.optional(Schema.Literals(["requested", "held"]))
})
export type Status = typeof Status.Type

/** The number of instances and background processes that a node restarted. `error` says why it stopped early. */
export const Restarted = Schema.Struct({
  instances: Schema.Int,
  processes: Schema.Int,
  error: Schema.optional(Schema.String)
})
export type Restarted = typeof Restarted.Type
