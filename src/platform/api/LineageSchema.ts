/** The record of the off-site backups that a cluster has taken. Every node loads it, unlike `OffsiteSchemas`. PURE. */
import * as Schema from "effect/Schema"

/** Times are in milliseconds since the Unix epoch. */
export const Lineage = Schema.Struct({
  /** The time of the latest backup of each writer, which is the last part of a backup's name. */
  writers: Schema.Record(Schema.String, Schema.Finite),
  /** Every backup up to this time counts, whatever its writer. */
  inheritedUntil: Schema.Finite
})
export type Lineage = typeof Lineage.Type
