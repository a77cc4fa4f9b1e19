/** The data that the key-value store's nodes exchange. New fields must be optional. PURE. */
import * as Schema from "effect/Schema"
import { CopyState, History } from "./CopyState.ts"
import { Layout } from "./Layout.ts"

const { Array, Boolean, Finite, NullOr, String, Struct, TaggedStruct, Uint8Array, Union, optional } = Schema

/** A request changed nothing on this copy, or its outcome is unknown. It is safe to retry, with `layout` if that is
 * newer. `stale`: the request is for another term or another node. `disk`: the node cannot use its file. */
export class KvError extends Schema.TaggedError<KvError>()("KvError", {
  reason: Schema.Literals(["stale", "disk", "exited", "unreachable"]),
  message: String,
  layout: optional(Layout)
}) {}

export const stale = (message = "its holders are changing"): KvError => new KvError({ reason: "stale", message })

/** A large value. Its parts travel and are stored one at a time, so that they delay nothing else. */
export const Blob = Struct({ id: String, size: Finite })
export type Blob = typeof Blob.Type

export const Part = Struct({ blob: String, index: Finite, data: Uint8Array })
export type Part = typeof Part.Type

/** A key's latest write. */
export const Row = Struct({
  path: String,
  writer: String,
  sequence: Finite,
  expiresAt: NullOr(Finite),
  /** The value's size in bytes, or null for a tombstone. */
  size: NullOr(Finite),
  blob: NullOr(String),
  /** The CRC-32 of `value`. */
  digest: Finite,
  /** The CRC-32 of the other fields, without `value`. */
  checksum: Finite,
  metadata: NullOr(String),
  value: Uint8Array
})
export type Row = typeof Row.Type

export const Changes = Struct({ rows: Array(Row), removed: Array(String) })
export type Changes = typeof Changes.Type

/** Takes a copy from the sequence number `previous` to `sequence`. */
export const Batch = Struct({ ...Changes.fields, previous: Finite, sequence: Finite, history: optional(History) })
export type Batch = typeof Batch.Type

/** Identifies a copy's rows after the path `after`, up to `last` or the end. */
export const Range = Struct({ after: String, last: optional(String), ids: String })
export type Range = typeof Range.Type

/** How a copy differs from a `Range`, up to `last`: its other rows, and the IDs that it lacks. */
export const Difference = Struct({ ...Range.fields, rows: Array(Row) })
export type Difference = typeof Difference.Type

export const Totals = Struct({ rows: Finite, tombstones: Finite, bytes: Finite, checksum: Finite })
export type Totals = typeof Totals.Type

const target = { namespace: String, key: String }
const attributes = { metadata: optional(String), expiresAt: optional(Finite) }
const lifetime = { ttlMs: optional(Finite), expiresAt: optional(Finite) }
const write = { ...target, idempotencyKey: optional(String), ifVersion: optional(NullOr(String)) }
const content = { value: Uint8Array, blob: optional(Blob) }

export const Read = Union([
  TaggedStruct("Get", target),
  TaggedStruct("List", { namespace: String, prefix: String, after: optional(String), limit: Finite })
])

export const Write = Union([
  TaggedStruct("Put", { ...write, ...lifetime, ...content, metadata: optional(String) }),
  TaggedStruct("Delete", write),
  TaggedStruct("Increment", { ...write, ...lifetime, by: Finite })
])
export type Write = typeof Write.Type

export const Result = Union([
  TaggedStruct("Written", { version: String, count: optional(Finite) }),
  TaggedStruct("Found", { ...attributes, ...content, version: String }),
  /** For a write: the primary lacks the blob, which must be sent again. */
  TaggedStruct("Missing", {}),
  TaggedStruct("Page", { keys: Array(Struct({ key: String, ...attributes })), next: optional(String) }),
  TaggedStruct("Failure", {
    reason: Schema.Literals(["condition-failed", "not-a-counter", "full", "overloaded", "unavailable"]),
    message: String
  })
])
export type Result = typeof Result.Type

/** A process sends one submission at a time. A retry has the same `number`, and a higher `attempt`. */
export const Submission = Struct({ session: String, number: Finite, attempt: Finite, writes: Array(Write) })
export type Submission = typeof Submission.Type

/** A node's account of itself, from which the master chooses the holders. */
export const Report = Struct({
  state: optional(CopyState),
  /** The latest layout that the node has heard of. */
  known: optional(Layout),
  bytes: Finite,
  maxBytes: Finite,
  /** How many more bytes fit on its disk. */
  room: Finite,
  conflicts: Finite,
  /** Why it cannot use its disk. */
  failure: optional(String),
  isLeaving: Boolean,
  /** Whether it is the primary, and has stopped after a failed batch. */
  isStalled: Boolean,
  /** The copies whose processes it saw exit. */
  exited: Array(String),
  /** The copies that it cannot reach. */
  silent: Array(String),
  wallTime: Finite,
  storeTime: optional(Finite)
})
export type Report = typeof Report.Type

/** Asks the master to review the holders. */
export const Review = Struct({
  /** A node with a copy, which the master may not know about. */
  from: optional(String),
  /** Creates the store if there is none. */
  creates: optional(Boolean),
  /** A node or a copy that the operator has given up. */
  forget: optional(String),
  /** Continues with whatever copies can be reached. */
  recovers: optional(Boolean)
})
export type Review = typeof Review.Type

export const Status = Struct({
  layout: optional(Layout),
  /** Why the store cannot accept writes, and what to do. */
  obstacle: optional(String),
  holders: Array(Struct({
    node: String,
    state: Schema.Literals(["primary", "current", "copying", "diverged", "missing"]),
    isLeaving: Boolean
  })),
  bytes: Finite,
  maxBytes: Finite,
  conflicts: Finite
})
export type Status = typeof Status.Type
