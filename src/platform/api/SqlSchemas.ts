/** The bodies of the admin API's endpoints for SQL databases. PURE. */
import * as Schema from "effect/Schema"

const Names = Schema.Array(Schema.String)

export const Query = Schema.Struct({ statements: Names })

export const Results = Schema.Struct({
  results: Schema.Array(Schema.Struct({
    columns: Names,
    /** A blob is an object whose `blob` is in Base64. */
    rows: Schema.Array(Schema.Array(Schema.Json)),
    changes: Schema.Finite
  }))
})

export const Choices = Schema.Struct({
  /** Records the migrations up to these without running them. */
  markApplied: Schema.optionalKey(Names),
  /** Runs migrations even if the data may have had them. */
  runMigrations: Schema.optionalKey(Schema.Boolean)
})

export const Plan = Schema.Struct({
  table: Schema.String,
  migrations: Schema.Array(Schema.Struct({ name: Schema.String, statements: Names })),
  marked: Schema.optionalKey(Schema.Int),
  isForced: Schema.optionalKey(Schema.Boolean)
})

export const DryRun = Schema.Struct({
  /** The function that has the migrations. */
  name: Schema.String,
  plan: Plan
})

export const Received = Schema.Struct({ bytes: Schema.Finite })

export const Replacement = Schema.Struct({
  /** The name that the client has given its upload. */
  upload: Schema.String,
  size: Schema.Int,
  /** The CRC-32 of the whole file. */
  crc: Schema.Int,
  /** Replaces a database that has rows. */
  overwrite: Schema.optionalKey(Schema.Boolean),
  /** Only checks that rows are not in the way. */
  dryRun: Schema.optionalKey(Schema.Boolean),
  /** Accepts a file that lacks migrations of the live versions, and leaves them pending or runs them as a deploy would. */
  onPending: Schema.optionalKey(Schema.Literals(["skip", "run"])),
  ...Choices.fields
})

export const Changed = Schema.Struct({
  /** The migrations that ran. */
  migrations: Names,
  /** The migrations that were skipped, or that a deploy would run. */
  pending: Names,
  /** Whether the previous contents were kept. */
  hasCopy: Schema.Boolean
})
export type Changed = typeof Changed.Type
