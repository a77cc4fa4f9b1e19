/** Request and response bodies of the restore routes. PURE. */
import * as Schema from "effect/Schema"
import * as Manifest from "../../contract/Manifest.ts"
import * as Snapshot from "../catalog/Snapshot.ts"
import * as RolloutState from "../rollout/RolloutState.ts"
import { Settings } from "../volumes/VolumeSettings.ts"

/** A function with its domains and most recent rollout, as stored in a backup. */
export const SavedFunction = Schema.Struct({
  function: Snapshot.Snapshot,
  domains: Schema.optionalKey(Schema.Array(Schema.String)),
  /** Those of the domains that a file declared. */
  declaredDomains: Schema.optionalKey(Schema.Array(Schema.String)),
  rollout: Schema.optionalKey(RolloutState.RolloutState),
  /** The message for visitors, if `shoal stop` has taken the function offline. */
  stopped: Schema.optionalKey(Schema.String.check(Schema.isMaxLength(10_000)))
})
export type SavedFunction = typeof SavedFunction.Type

/** A volume as stored in a backup. `snapshot` is null if the volume has none, or if no reachable node has it. */
export const SavedVolume = Schema.Struct({
  name: Manifest.FunctionName,
  paths: Schema.Array(Schema.String),
  snapshot: Schema.NullOr(Schema.Struct({
    index: Manifest.Digest,
    at: Schema.Finite,
    bytes: Schema.Finite,
    isAtomic: Schema.optionalKey(Schema.Boolean),
    /** Set if the R2 buckets did not fit, so that they are those of an earlier snapshot, if any. */
    hasStaleBuckets: Schema.optionalKey(Schema.Literal(true)),
    /** The number of paths that could not be read. */
    omitted: Schema.optionalKey(Schema.Int)
  })),
  settings: Schema.optionalKey(Settings),
  /** Why the backup lacks the volume's current data, or null if it has it. */
  problem: Schema.optionalKey(Schema.NullOr(Schema.String)),
  /** Set with a problem, if the snapshot is the volume's latest one. After a restore, that has an earlier time than the
   * snapshots that it replaced. */
  isLatest: Schema.optionalKey(Schema.Literal(true))
})
export type SavedVolume = typeof SavedVolume.Type

/** Explains each volume whose current data is not in the backup. */
export const problemsOf = (volumes: ReadonlyArray<SavedVolume>): ReadonlyArray<string> =>
  volumes.flatMap(({ name, problem }) =>
    typeof problem === "string" ? `the current data in the volume of ${name} could not be backed up: ${problem}` : []
  )

/** Names each volume whose snapshot may not show one moment. */
export const warningsOf = (volumes: ReadonlyArray<SavedVolume>): ReadonlyArray<string> =>
  volumes.filter(({ snapshot }) => snapshot?.isAtomic === false)
    .map(({ name }) => `the snapshot of the volume of ${name} is not atomic; see \`shoal doctor\``)

/** The wildcard that a backup records when it cannot list the namespaces. */
export const allNamespaces = "*"

/** A key-value namespace as stored in a backup. */
export const SavedNamespace = Schema.Struct({
  name: Schema.String,
  /** The number of its complete copy in the archive, or null if there is none. */
  copy: Schema.NullOr(Schema.Int),
  keys: Schema.Int,
  /** Why there is no copy. */
  problem: Schema.NullOr(Schema.String)
})
export type SavedNamespace = typeof SavedNamespace.Type

export const describeNamespace = (name: string): string =>
  name === allNamespaces ? "the key-value store" : `the namespace ${name}`

/** Explains each namespace that is not in the backup. */
export const gapsOf = (namespaces: ReadonlyArray<SavedNamespace>): ReadonlyArray<string> =>
  namespaces.flatMap(({ name, problem }) =>
    problem === null ? [] : `${describeNamespace(name)} could not be backed up: ${problem}`
  )

export const Restore = Schema.Struct({
  ...SavedFunction.fields,
  /** Whether to overwrite an existing function by pointing its aliases at the versions in the backup. */
  overwrite: Schema.optionalKey(Schema.Boolean),
  /** Whether to only report what the outcome would be, without changing the function. */
  dryRun: Schema.optionalKey(Schema.Boolean)
})
export type Restore = typeof Restore.Type

export const Restored = Schema.Struct({
  name: Schema.String,
  outcome: Snapshot.Outcome,
  warnings: Schema.optionalKey(Schema.Array(Schema.String)),
  /** The digests of the bundles that must be uploaded because no node has them. Only filled in by a dry run. */
  missing: Schema.Array(Schema.String)
})
export type Restored = typeof Restored.Type
