/** The responses of the admin routes for the key-value store's data. PURE. */
import * as Schema from "effect/Schema"

export const Namespaces = Schema.Struct({
  namespaces: Schema.Array(Schema.Struct({
    name: Schema.String,
    keys: Schema.Finite,
    bytes: Schema.Finite,
    /** Its size limit, if it has one. */
    maxBytes: Schema.optionalKey(Schema.Finite),
    /** The functions that bind it in a live, aliased or canary version. */
    functions: Schema.Array(Schema.String)
  }))
})

/** Null removes the limit. */
export const Limit = Schema.Struct({ maxBytes: Schema.NullOr(Schema.Int.check(Schema.isGreaterThan(0))) })

const Key = Schema.Struct({
  key: Schema.String,
  metadata: Schema.Json,
  /** In Unix seconds. */
  expiration: Schema.NullOr(Schema.Finite)
})

/** The `after` parameter of the next request, or null after the last one. */
const next = Schema.NullOr(Schema.String)

export const Keys = Schema.Struct({ keys: Schema.Array(Key), next })

export const Value = Schema.Struct({
  ...Key.fields,
  /** Null if it is larger than `maxBytes`. */
  value: Schema.NullOr(Schema.String),
  base64: Schema.Boolean,
  size: Schema.Finite
})

/** How many keys were written, left alone because they exist, and skipped because they have expired. */
export const Imported = Schema.Struct({ written: Schema.Finite, kept: Schema.Finite, expired: Schema.Finite })
export type Imported = typeof Imported.Type

export const Deleted = Schema.Struct({ deleted: Schema.Finite })

export const Emptied = Schema.Struct({ ...Deleted.fields, next })
