/** Request and response bodies of the volume routes. Times are in ISO 8601 format. PURE. */
import * as Schema from "effect/Schema"
import * as Manifest from "../../contract/Manifest.ts"
import { Volumes } from "../../contract/options/Options.ts"
import { Settings } from "../volumes/VolumeSettings.ts"

export { Settings }

export const Snapshot = Schema.Struct({
  id: Schema.String,
  takenAt: Schema.String,
  bytes: Schema.Finite,
  /** `hourly`, `release`, `manual`, `move`, `import`, or `replaced` for the data that a restore replaced. */
  reason: Schema.String,
  /** Whether the files show one moment. Absent if that is unknown. */
  isAtomic: Schema.optionalKey(Schema.Boolean),
  /** Set if the R2 buckets did not fit, so that they are those of an earlier snapshot, if any. */
  hasStaleBuckets: Schema.optionalKey(Schema.Literal(true)),
  /** The number of paths that could not be read, if there were any. */
  omitted: Schema.optionalKey(Schema.Int),
  /** How many of those are damaged SQLite databases, which the snapshot has as they were, with their journals. */
  damaged: Schema.optionalKey(Schema.Int),
  /** The running nodes that have the whole snapshot. Only `describe` lists them. */
  copies: Schema.optionalKey(Schema.Array(Schema.String))
})

export const Volume = Schema.Struct({
  /** The function's name. */
  name: Schema.String,
  node: Schema.String,
  /** Whether the node is running. */
  isAvailable: Schema.Boolean,
  paths: Schema.Array(Schema.String),
  /** The paths that the live version uses. */
  attached: Schema.Array(Schema.String),
  /** Newest first. */
  snapshots: Schema.Array(Snapshot),
  /** The volume's size in bytes, if it is too large for snapshots. */
  oversize: Schema.optionalKey(Schema.Finite),
  settings: Schema.optionalKey(Settings)
})
export type Volume = typeof Volume.Type

export const Changed = Schema.Struct({
  ...Volume.fields,
  /** The snapshot that was taken or restored. */
  snapshot: Schema.optionalKey(Snapshot),
  warnings: Schema.Array(Schema.String)
})
export type Changed = typeof Changed.Type

/** By default, a move picks the node with the most room, and a restore keeps the volume's node if that is running. */
export const Target = Schema.Struct({ node: Schema.optionalKey(Schema.String) })

/** `snapshot` defaults to the newest that a running node has. */
export const Restore = Schema.Struct({ ...Target.fields, snapshot: Schema.optionalKey(Schema.String) })

/** Describes a snapshot whose blobs have been uploaded. */
export const Import = Schema.Struct({
  ...Target.fields,
  index: Manifest.Digest,
  paths: Schema.Array(Volumes.value).check(Schema.isMaxLength(32)),
  /** When the data was read, in milliseconds since the Unix epoch. */
  at: Schema.Finite.check(Schema.isBetween({ minimum: 0, maximum: 8e15 })),
  bytes: Schema.Finite,
  isAtomic: Schema.optionalKey(Schema.Boolean),
  /** Set if the R2 buckets did not fit, so that they are those of an earlier snapshot, if any. */
  hasStaleBuckets: Schema.optionalKey(Schema.Literal(true)),
  /** The settings for a volume that has none. */
  settings: Schema.optionalKey(Settings)
})
export type Import = typeof Import.Type
