/** Request and response bodies of the restore routes. PURE. */
import * as Schema from "effect/Schema"
import * as Snapshot from "../../catalog/Snapshot.ts"
import * as RolloutState from "../../rollout/RolloutState.ts"

/** One function as a backup stores it, with its most recent rollout. */
export const SavedFunction = Schema.Struct({
  function: Snapshot.Snapshot,
  rollout: Schema.optionalKey(RolloutState.RolloutState)
})
export type SavedFunction = typeof SavedFunction.Type

export const Restore = Schema.Struct({
  ...SavedFunction.fields,
  /** Moves the aliases of a function that already exists. */
  overwrite: Schema.optionalKey(Schema.Boolean),
  /** Reports the outcome without changing the function. */
  dryRun: Schema.optionalKey(Schema.Boolean)
})
export type Restore = typeof Restore.Type

export const Restored = Schema.Struct({
  name: Schema.String,
  outcome: Snapshot.Outcome,
  /** After a dry run, the bundles that the cluster needs and no node has. */
  missing: Schema.Array(Schema.String)
})
export type Restored = typeof Restored.Type
