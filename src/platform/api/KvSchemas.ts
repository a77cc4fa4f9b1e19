/** The admin API's view of the key-value store. PURE. */
import * as Schema from "effect/Schema"

export const Status = Schema.Struct({
  /** Why the store rejects writes, if it does. */
  obstacle: Schema.NullOr(Schema.String),
  /** Empty until the store is first used. */
  holders: Schema.Array(Schema.Struct({
    node: Schema.String,
    state: Schema.Literals(["primary", "current", "copying", "diverged", "missing"])
  })),
  bytes: Schema.Finite,
  maxBytes: Schema.Finite,
  conflicts: Schema.Finite
})
export type Status = typeof Status.Type

export const Conflict = Schema.Struct({
  namespace: Schema.String,
  key: Schema.String,
  /** Null if the discarded write was a deletion. */
  value: Schema.NullOr(Schema.String),
  /** Whether the value is in Base64, because it is not UTF-8 text. */
  base64: Schema.Boolean,
  metadata: Schema.Json,
  /** In Unix seconds. */
  expiration: Schema.NullOr(Schema.Finite)
})
export type Conflict = typeof Conflict.Type

/** Unless `next` is null, pass it as `after` to get the next page. */
export const Conflicts = Schema.Struct({ conflicts: Schema.Array(Conflict), next: Schema.NullOr(Schema.String) })

export const Cleared = Schema.Struct({ cleared: Schema.Finite })
