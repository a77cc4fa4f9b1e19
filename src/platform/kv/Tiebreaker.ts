/** The cluster setting that lets only one side of a tie write. It takes effect with the next `Layout`. PURE. */
import * as Schema from "effect/Schema"
import * as Kind from "../catalog/Kind.ts"

export const recordName = "enabled"

export const kind: Kind.Kind<boolean> = Kind.make({ name: "kvtiebreaker", schema: Schema.Boolean })

/** Explains the choice to an operator whose store has two holders. */
export const advice = "if two holders lose contact, both can accept key-value writes, and a merge discards some. " +
  "For exact counters, keep three nodes running, or run `shoal kv tiebreaker on`, after which writes depend on one node"
