/** A backup's contents and gaps. It is stored separately, so a restore can choose a backup without downloading it. PURE. */
import * as Schema from "effect/Schema"
import { Lineage } from "../../api/LineageSchema.ts"
import { Gap } from "../../api/OffsiteSchemas.ts"

export const Summary = Schema.Struct({
  createdAt: Schema.Finite,
  /** Identifies a scheduled or requested backup. Its retries have the same round. */
  round: Schema.optionalKey(Schema.String),
  /** Names the backup and its predecessors. Absent if they are unknown, as in a mark that replaced a lost one. */
  lineage: Schema.optionalKey(Lineage),
  /** Set if the backup was due before its node started. */
  wasOverdue: Schema.optionalKey(Schema.Literal(true)),
  functions: Schema.Array(Schema.String),
  volumes: Schema.Array(Schema.Struct({
    name: Schema.String,
    /** The time of the volume's data, or null if the backup has none. */
    at: Schema.NullOr(Schema.Finite),
    /** See `SavedVolume`. */
    isLatest: Schema.optionalKey(Schema.Literal(true))
  })),
  namespaces: Schema.optionalKey(Schema.Array(Schema.String)),
  gaps: Schema.Array(Gap)
})
export type Summary = typeof Summary.Type
