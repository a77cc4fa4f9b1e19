/** Describes an ongoing failure on a node. PURE. */
import * as Schema from "effect/Schema"

/** An ongoing failure. Its text is sent to other nodes and shown to operators, so it must not contain secrets. */
export const Problem = Schema.Struct({
  /** The name of the `shoal doctor` check that the problem belongs to, such as `jobs`. It is also a metric label. */
  check: Schema.String,
  /** The function, node, volume or other thing that has the problem. With `check`, it identifies the problem. */
  subject: Schema.optionalKey(Schema.String),
  /** The function that has the problem. */
  function: Schema.optionalKey(Schema.String),
  /** The function version that caused the problem. */
  version: Schema.optionalKey(Schema.String),
  /** For a problem that is known only from events, such as failed calls: the time from the first to the latest. */
  lastedMs: Schema.optionalKey(Schema.Finite),
  /** The failure and its cause, in lower case. `shoal doctor` adds the node's name. */
  message: Schema.String,
  /** The suggested fix, written as a full sentence. */
  remedy: Schema.String,
  /** Whether `shoal doctor` warns about the problem instead of failing. */
  isWarning: Schema.optionalKey(Schema.Boolean)
})
export type Problem = typeof Problem.Type
