/** Describes an ongoing failure on a node. PURE. */
import * as Schema from "effect/Schema"

/** An ongoing failure. Its text is sent to other nodes and shown to operators, so it must not contain secrets. */
export const Problem = Schema.Struct({
  /** The name of the `shoal doctor` check that the problem belongs to, such as `jobs`. It is also a metric label. */
  check: Schema.String,
  /** The failure and its cause, in lower case. `shoal doctor` adds the node's name. */
  message: Schema.String,
  /** The suggested fix, written as a full sentence. */
  remedy: Schema.String,
  /** Whether `shoal doctor` warns about the problem instead of failing. */
  isWarning: Schema.optionalKey(Schema.Boolean)
})
export type Problem = typeof Problem.Type
