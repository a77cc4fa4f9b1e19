/** The admin API's view of the key-value store. PURE. */
import * as Schema from "effect/Schema"
import { Name, Progress } from "../kv/engine/EngineRecord.ts"

export const Engine = Schema.Struct({
  name: Name,
  /** The host and name of the PostgreSQL database that has the store, or a copy of it. */
  database: Schema.NullOr(Schema.String),
  /** Why this node cannot use the database, if so. */
  obstacle: Schema.NullOr(Schema.String),
  /** The move to the other engine that is under way. */
  move: Schema.NullOr(Progress),
  /** Why the latest move failed. */
  failure: Schema.NullOr(Schema.String),
  /** Whether the other engine has an old or partial copy. */
  hasLeftover: Schema.Boolean
})
export type Engine = typeof Engine.Type

export const MoveRequest = Schema.Struct({
  /** `embedded`, or the URL of a PostgreSQL database. */
  to: Schema.String,
  /** Gives up a lost database instead of copying from it. */
  acceptLoss: Schema.optionalKey(Schema.Boolean)
})
export type MoveRequest = typeof MoveRequest.Type

export const ConnectRequest = Schema.Struct({
  url: Schema.String,
  /** Accepts a copy of the tables, which may lack writes. */
  acceptLoss: Schema.optionalKey(Schema.Boolean)
})

/** Repeat the request until `isDone`. */
export const Pruned = Schema.Struct({ deleted: Schema.Finite, isDone: Schema.Boolean })

/** Describes the embedded engine. */
export const Status = Schema.Struct({
  /** Why the store rejects writes, if it does. */
  obstacle: Schema.NullOr(Schema.String),
  /** Empty until the store is first used. */
  holders: Schema.Array(Schema.Struct({
    node: Schema.String,
    state: Schema.Literals(["primary", "current", "copying", "diverged", "missing"]),
    /** From 0 to 1, while it is copying. */
    progress: Schema.optionalKey(Schema.Finite),
    /** From 0 to 1, while it verifies its file after a start. */
    verification: Schema.optionalKey(Schema.Finite),
    /** The median time for which a write waits for it, once the holders have had a few seconds of writes. */
    latencyMs: Schema.optionalKey(Schema.Finite)
  })),
  completeCopies: Schema.optionalKey(Schema.Finite),
  /** Three, or one for each node that is running or is a holder. */
  promisedCopies: Schema.optionalKey(Schema.Finite),
  /** Why writes are waiting, if they are. */
  pause: Schema.optionalKey(Schema.String),
  /** While copies are lacking, the running nodes that cannot hold one, and why. */
  excluded: Schema.optionalKey(Schema.Array(Schema.Struct({ node: Schema.String, message: Schema.String }))),
  /** The running nodes that cannot hold a copy at the moment. */
  delayed: Schema.optionalKey(Schema.Array(Schema.Struct({ node: Schema.String, message: Schema.String }))),
  /** While the store has exactly two holders, the one without which it stops. */
  tiebreaker: Schema.optionalKey(Schema.NullOr(Schema.String)),
  /** The largest of the namespaces that the token may see, while the store is available. */
  largest: Schema.optionalKey(Schema.Array(Schema.Struct({ name: Schema.String, bytes: Schema.Finite }))),
  /** While the store is unavailable, the copy that a recovery would keep, and the time of its last write. */
  recoverable: Schema.optionalKey(Schema.Struct({ node: Schema.String, writtenAt: Schema.NullOr(Schema.Finite) })),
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
