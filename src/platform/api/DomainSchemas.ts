/** Request and response bodies of the domain routes. PURE. */
import * as Schema from "effect/Schema"

/** The list of domains to add in a request. */
export const Requested = Schema.Array(Schema.String).check(Schema.isMaxLength(100))

export const Domain = Schema.Struct({
  domain: Schema.String,
  function: Schema.String,
  createdAt: Schema.String,
  /** Other functions that claimed the domain during a partition. */
  conflicts: Schema.Array(Schema.String)
})
export type Domain = typeof Domain.Type

export const Add = Schema.Struct({
  domain: Schema.String,
  function: Schema.String,
  /** Whether to take the domain from its current owner. */
  force: Schema.optionalKey(Schema.Boolean)
})

export const Remove = Schema.Struct({ domain: Schema.String })

/** The canonical form of the domain that was added or removed, and the function that it was assigned to. */
export const Changed = Schema.Struct({
  domain: Schema.String,
  function: Schema.String,
  warnings: Schema.optionalKey(Schema.Array(Schema.String))
})
