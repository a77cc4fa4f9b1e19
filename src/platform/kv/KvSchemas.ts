/** The data that the key-value store's nodes exchange. New fields must be optional. PURE. */
import * as Schema from "effect/Schema"
import { CopyState, History } from "./CopyState.ts"
import { Layout } from "./Layout.ts"

/** A request changed nothing on this copy, or its outcome is unknown. It is safe to retry, with `layout` if that is
 * newer. `stale`: the request is for another term or another node. `disk`: the node cannot use its file. `mismatch`:
 * the copy and the primary disagree on a row, so one of them is damaged. `closed`: the `Gate` refused it. */
export class KvError extends Schema.TaggedError<KvError>()("KvError", {
  reason: Schema.Literals(["stale", "disk", "mismatch", "closed", "exited", "unreachable"]),
  message: Schema.String,
  layout: Schema.optional(Layout)
}) {}

export const stale = (message = "its holders are changing"): KvError => new KvError({ reason: "stale", message })

export const closed = (): KvError => new KvError({ reason: "closed", message: "its engine is changing" })

/** A large value. Its parts travel and are stored one at a time, so that they delay nothing else. */
export const Blob = Schema.Struct({ id: Schema.String, size: Schema.Finite })
export type Blob = typeof Blob.Type

export const Part = Schema.Struct({ blob: Schema.String, index: Schema.Finite, data: Schema.Uint8Array })
export type Part = typeof Part.Type

/** A key's latest write. */
export const Row = Schema.Struct({
  path: Schema.String,
  writer: Schema.String,
  sequence: Schema.Finite,
  expiresAt: Schema.NullOr(Schema.Finite),
  /** The value's size in bytes, or null for a tombstone. */
  size: Schema.NullOr(Schema.Finite),
  blob: Schema.NullOr(Schema.String),
  /** The CRC-32 of `value`. */
  digest: Schema.Finite,
  /** The CRC-32 of the other fields, without `value`. */
  checksum: Schema.Finite,
  metadata: Schema.NullOr(Schema.String),
  value: Schema.Uint8Array
})
export type Row = typeof Row.Type

export const Changes = Schema.Struct({ rows: Schema.Array(Row), removed: Schema.Array(Schema.String) })
export type Changes = typeof Changes.Type

/** Takes a copy from the sequence number `previous` to `sequence`. */
export const Batch = Schema.Struct({
  ...Changes.fields,
  previous: Schema.Finite,
  sequence: Schema.Finite,
  /** The total checksum afterward, given the rows that the primary read. */
  checksum: Schema.optional(Schema.Finite),
  history: Schema.optional(History)
})
export type Batch = typeof Batch.Type

/** Identifies a copy's rows after the path `after`, up to `last` or the end. */
export const Range = Schema.Struct({ after: Schema.String, last: Schema.optional(Schema.String), ids: Schema.String })
export type Range = typeof Range.Type

/** How a copy differs from a `Range`, up to `last`: its other rows, and the IDs that it lacks. */
export const Difference = Schema.Struct({ ...Range.fields, rows: Schema.Array(Row) })
export type Difference = typeof Difference.Type

/** A copy's total checksum at a position in its `ChangeLog`. */
export const Landmark = Schema.Struct({ position: Schema.Finite, checksum: Schema.Finite })
export type Landmark = typeof Landmark.Type

export const LogSpan = Schema.Struct({ from: Schema.Finite, to: Schema.Finite })
export type LogSpan = typeof LogSpan.Type

/** `next` is the position to continue from. */
export const LogPage = Schema.Struct({ paths: Schema.Array(Schema.String), next: Schema.Finite })
export type LogPage = typeof LogPage.Type

export const Totals = Schema.Struct({
  rows: Schema.Finite,
  tombstones: Schema.Finite,
  bytes: Schema.Finite,
  checksum: Schema.Finite
})
export type Totals = typeof Totals.Type

const target = { namespace: Schema.String, key: Schema.String }
const attributes = { metadata: Schema.optional(Schema.String), expiresAt: Schema.optional(Schema.Finite) }
const lifetime = { ttlMs: Schema.optional(Schema.Finite), expiresAt: Schema.optional(Schema.Finite) }
const write = {
  ...target,
  idempotencyKey: Schema.optional(Schema.String),
  ifVersion: Schema.optional(Schema.NullOr(Schema.String)),
  orContent: Schema.optional(Schema.String)
}
const content = { value: Schema.Uint8Array, blob: Schema.optional(Blob) }

/** Counts expired keys until they have been swept. */
export const Usage = Schema.Struct({ namespace: Schema.String, keys: Schema.Finite, bytes: Schema.Finite })
export type Usage = typeof Usage.Type

export const Item = Schema.Struct({ key: Schema.String, ...attributes, ...content })
export type Item = typeof Item.Type

/** `next` is the path to continue after. */
export const ScanPage = Schema.Struct({ items: Schema.Array(Item), next: Schema.optional(Schema.String) })
export type ScanPage = typeof ScanPage.Type

export const Get = Schema.TaggedStruct("Get", target)

export const Read = Schema.Union([
  Get,
  Schema.TaggedStruct("List", {
    namespace: Schema.String,
    prefix: Schema.String,
    after: Schema.optional(Schema.String),
    limit: Schema.Finite,
    isReversed: Schema.optional(Schema.Boolean),
    withValues: Schema.optional(Schema.Boolean)
  })
])

const Single = Schema.Union([
  Schema.TaggedStruct("Put", {
    ...write,
    ...lifetime,
    ...content,
    metadata: Schema.optional(Schema.String),
    keepsLifetime: Schema.optional(Schema.Boolean)
  }),
  Schema.TaggedStruct("Delete", write),
  Schema.TaggedStruct("Increment", { ...write, ...lifetime, by: Schema.Finite }),
  Schema.TaggedStruct("Touch", { ...write, ...lifetime })
])
export type Single = typeof Single.Type

const Commit = Schema.TaggedStruct("Commit", {
  namespace: Schema.String,
  checks: Schema.Array(Schema.Struct({ key: Schema.String, version: Schema.NullOr(Schema.String) })),
  writes: Schema.Array(Single),
  claim: Schema.optional(Schema.Struct({ id: Schema.String, ms: Schema.Finite, ageMs: Schema.Finite })),
  usesReserve: Schema.optional(Schema.Boolean)
})
export type Commit = typeof Commit.Type

export const Write = Schema.Union([...Single.members, Commit])
export type Write = typeof Write.Type

export const Result = Schema.Union([
  Schema.TaggedStruct("Written", { version: Schema.String, count: Schema.optional(Schema.Finite) }),
  Schema.TaggedStruct("Found", { ...attributes, ...content, version: Schema.String }),
  /** For a `Put`: the primary lacks the blob, which must be sent again. */
  Schema.TaggedStruct("Missing", {}),
  Schema.TaggedStruct("Page", {
    keys: Schema.Array(Schema.Struct({ key: Schema.String, ...attributes, text: Schema.optional(Schema.String) })),
    isExtended: Schema.optional(Schema.Boolean),
    next: Schema.optional(Schema.String)
  }),
  Schema.TaggedStruct("Failure", {
    reason: Schema.Literals(["condition-failed", "not-a-counter", "full", "overloaded", "unavailable", "too-large"]),
    message: Schema.String,
    isOwnLimit: Schema.optional(Schema.Boolean),
    check: Schema.optional(Schema.Finite),
    isClaimed: Schema.optional(Schema.Boolean)
  })
])
export type Result = typeof Result.Type

/** A session sends one submission at a time. A retry has the same `number`, and a higher `attempt`. */
export const Submission = Schema.Struct({
  session: Schema.String,
  pass: Schema.String,
  number: Schema.Finite,
  attempt: Schema.Finite,
  /** The submission that must take effect first. */
  after: Schema.optional(Schema.Struct({ session: Schema.String, number: Schema.Finite })),
  writes: Schema.Array(Write)
})
export type Submission = typeof Submission.Type

/** The median time for which the primary waits for a holder, and its upper quartile. */
export const Latency = Schema.Struct({ node: Schema.String, ms: Schema.Finite, highMs: Schema.Finite })
export type Latency = typeof Latency.Type

/** `verifying`: the node is opening its file. `stalled`: its disk is not keeping up, so its report may be out of date.
 * Both also set `failure`. `resting`: its disk has timed out, and has not passed a probe yet. */
const Condition = Schema.Literals(["verifying", "stalled", "resting"])

/** A node's account of itself, from which the master chooses the holders. */
export const Report = Schema.Struct({
  state: Schema.optional(CopyState),
  /** The latest layout that the node has heard of. */
  known: Schema.optional(Layout),
  bytes: Schema.Finite,
  maxBytes: Schema.Finite,
  /** The space that its copy takes on disk. */
  fileBytes: Schema.optional(Schema.Finite),
  /** How many more bytes fit on its disk. */
  room: Schema.Finite,
  conflicts: Schema.Finite,
  /** Why it cannot use its disk. */
  failure: Schema.optional(Schema.String),
  isLeaving: Schema.Boolean,
  /** Whether it is leaving without having been removed, as in a restart. */
  mayReturn: Schema.optional(Schema.Boolean),
  /** Whether it is the primary, and has stopped after a failed batch. */
  isStalled: Schema.Boolean,
  /** Always empty. A master on 0.11.0 requires the field. */
  exited: Schema.Array(Schema.String),
  /** The copies that it cannot reach. */
  silent: Schema.Array(Schema.String),
  wallTime: Schema.Finite,
  storeTime: Schema.optional(Schema.Finite),
  condition: Schema.optional(Condition),
  /** From 0 to 1, while it serves a file that it has not finished verifying. */
  verification: Schema.optional(Schema.Finite),
  // Only the primary has these.
  /** Whether writes wait for its verification, or for a fill. */
  isPaused: Schema.optional(Schema.Boolean),
  latencies: Schema.optional(Schema.Array(Latency)),
  fills: Schema.optional(Schema.Array(Schema.Struct({ node: Schema.String, progress: Schema.Finite })))
})
export type Report = typeof Report.Type

/** Asks the master to review the holders. */
export const Review = Schema.Struct({
  /** A node with a copy, which the master may not know about. */
  from: Schema.optional(Schema.String),
  /** Creates the store if there is none. */
  creates: Schema.optional(Schema.Boolean),
  /** A node that the operator has forgotten, or a copy that was deleted. */
  forget: Schema.optional(Schema.String),
  /** Continues with whatever copies can be reached. */
  recovers: Schema.optional(Schema.Boolean)
})
export type Review = typeof Review.Type

export const Status = Schema.Struct({
  layout: Schema.optional(Layout),
  /** Why the store cannot accept writes, and what to do. */
  obstacle: Schema.optional(Schema.String),
  /** During an obstacle, the copy that a recovery would continue from, and the time of its last batch. */
  recoverable: Schema.optional(Schema.Struct({ node: Schema.String, writtenAt: Schema.optional(Schema.Finite) })),
  /** Why writes are waiting. Unlike an obstacle, this passes by itself. */
  pause: Schema.optional(Schema.String),
  /** How many complete copies the store should have: three, or one for each node that runs or has a seat. */
  promised: Schema.optional(Schema.Finite),
  /** While it has too few, the running nodes that are not about to hold one. */
  excluded: Schema.optional(Schema.Array(Schema.Struct({
    node: Schema.String,
    cause: Schema.Literals(["room", "disk", "network"]),
    message: Schema.String
  }))),
  holders: Schema.Array(Schema.Struct({
    node: Schema.String,
    state: Schema.Literals(["primary", "current", "copying", "diverged", "missing"]),
    isLeaving: Schema.Boolean,
    progress: Schema.optional(Schema.Finite),
    verification: Schema.optional(Schema.Finite),
    latencyMs: Schema.optional(Schema.Finite),
    isSlow: Schema.optional(Schema.Boolean)
  })),
  /** The running nodes that cannot hold a copy at the moment. */
  delayed: Schema.optional(Schema.Array(Schema.Struct({ node: Schema.String, condition: Condition }))),
  /** The nodes that a leaving holder is waiting for, so that two complete copies remain. */
  awaited: Schema.optional(Schema.Array(Schema.String)),
  bytes: Schema.Finite,
  maxBytes: Schema.Finite,
  conflicts: Schema.Finite
})
export type Status = typeof Status.Type
