/** The key-value operations that the gateway passes to the control plane. The gateway authorizes and validates them,
 * and the control plane runs them, apart from the reads that a `Lease` covers. Keys and values must never be logged. PURE. */

export const maxKeyBytes = 512
export const maxMetadataBytes = 1024
export const maxValueBytes = 25 * 1024 * 1024
export const maxPageSize = 1000
export const maxIdempotencyKeyBytes = 256
/** A page with values ends with the one that exceeds this size. */
export const pageValueBytes = 256 * 1024
export const maxClaimMs = 1000
export const defaultStoreBytes = 1024 ** 3

interface Target {
  /** Printable ASCII without spaces, starting with a letter or a digit. */
  readonly namespace: string
  /** Well-formed Unicode. */
  readonly key: string
}

export interface Lifetime {
  /** Takes precedence over `expiresAt`, and does not depend on the caller's clock. */
  readonly ttlMs?: number | undefined
  /** In Unix milliseconds. */
  readonly expiresAt?: number | undefined
}

interface Repeatable {
  /** For an hour after a write has been applied, the same kind of write with the same idempotency key changes nothing,
   * and gets the first result. */
  readonly idempotencyKey?: string | undefined
}

interface Conditional {
  /** The version that the key must have, or null if it must not exist. */
  readonly ifVersion?: string | null | undefined
  /** Also accepts another version with this `Operations.fingerprint`, such as a renewal. */
  readonly orContent?: string | undefined
}

interface Consistency {
  /** Lets a holder that is cut off read its own copy, which may lack acknowledged writes. */
  readonly allowsStale?: boolean | undefined
}

export interface Get extends Target, Consistency {
  readonly _tag: "Get"
  /** The memory that the caller has reserved. The store must answer `Oversized` instead of loading a larger value. */
  readonly maxBytes?: number | undefined
}

/** Lists keys in the order of their UTF-8 bytes. */
export interface List extends Consistency {
  readonly _tag: "List"
  readonly namespace: string
  readonly prefix: string
  /** Starts after this key, such as the `next` field of the previous page. */
  readonly after?: string | undefined
  readonly limit: number
  /** The page confirms these two with `isExtended`. */
  readonly isReversed?: boolean | undefined
  readonly withValues?: boolean | undefined
}

export interface Put extends Target, Lifetime, Repeatable, Conditional {
  readonly _tag: "Put"
  readonly value: Uint8Array
  /** JSON text. */
  readonly metadata?: string | undefined
  /** Makes the lifetime apply only if the write creates the key. */
  readonly keepsLifetime?: boolean | undefined
}

/** Replaces the lifetime of a key, or answers `Missing`. A value that is stored in parts is `too-large`, because parts
 * belong to one version. */
export interface Touch extends Target, Lifetime, Repeatable, Conditional {
  readonly _tag: "Touch"
}

export interface Delete extends Target, Repeatable, Conditional {
  readonly _tag: "Delete"
}

/** Adds a safe integer. The lifetime applies only if the increment creates the key, so it can end a fixed window. */
export interface Increment extends Target, Lifetime, Repeatable {
  readonly _tag: "Increment"
  readonly by: number
}

/** The version that a key must have, or null if it must not exist. */
export interface Check {
  readonly key: string
  readonly version: string | null
}

/** A write in a commit. It has the commit's namespace, a value of up to 64 KiB, and no condition or idempotency key. */
export type Change = Put | Delete | Increment

/** If a check fails, other commits cannot write the checked keys for `ms`, or until the next commit with this `id`. */
export interface Claim {
  readonly id: string
  readonly ms: number
  /** How long the transaction has been running. An older one overrides the claim of a younger one. */
  readonly ageMs: number
}

/** Applies all of `writes` if every check holds, and otherwise none. They get the same version. Without writes, the
 * version is empty. */
export interface Commit {
  readonly _tag: "Commit"
  readonly namespace: string
  readonly checks: ReadonlyArray<Check>
  readonly writes: ReadonlyArray<Change>
  readonly claim?: Claim | undefined
  /** Lets a database's commit exceed the limits by a margin, because even a deletion first adds to its log. */
  readonly usesReserve?: boolean | undefined
}

/** Reads a key once its version differs from `version`, where null stands for a missing key. Without one, it reads at
 * once. The result has every acknowledged write, and none that a failover could undo. */
export interface Await extends Target {
  readonly _tag: "Await"
  readonly version?: string | null | undefined
}

export type Read = Get | List
export type Write = Put | Delete | Increment | Touch | Commit
export type Operation = Read | Write

export interface Attributes {
  readonly metadata?: string | undefined
  readonly expiresAt?: number | undefined
}

export interface Found extends Attributes {
  readonly _tag: "Found"
  readonly value: Uint8Array
  /** Changes with every write, and never repeats. It has only letters, digits, dots and hyphens. */
  readonly version: string
}

/** The value has `size` bytes, which exceeds the `maxBytes` of the `Get`. */
export interface Oversized {
  readonly _tag: "Oversized"
  readonly size: number
}

/** A page may have fewer keys than the limit, or none, and still not be the last. */
export interface Page {
  readonly _tag: "Page"
  /** With `withValues`, each key has `text`, unless its value is stored in parts. */
  readonly keys: ReadonlyArray<Attributes & { readonly key: string; readonly text?: string | undefined }>
  /** Confirms that `isReversed` or `withValues` was applied. */
  readonly isExtended?: boolean | undefined
  /** Absent on the last page. */
  readonly next?: string | undefined
}

export interface Written {
  readonly _tag: "Written"
  readonly version: string
  /** The counter's value after an increment. */
  readonly count?: number | undefined
}

/** `unavailable` and `overloaded` can be retried. After `unavailable`, a write may still take effect. The other reasons
 * guarantee that nothing changed. */
export interface Failure {
  readonly _tag: "Failure"
  readonly reason: "condition-failed" | "not-a-counter" | "full" | "overloaded" | "unavailable" | "too-large"
  readonly message: string
  /** With `full`: only this namespace is, because it has a limit. */
  readonly isOwnLimit?: boolean | undefined
  /** With `condition-failed`: the index of a commit's first failed check. */
  readonly check?: number | undefined
  /** With `overloaded`: another transaction has claimed one of the commit's keys. */
  readonly isClaimed?: boolean | undefined
}

export type Changed = Found | { readonly _tag: "Missing" } | Failure

/** An `Await` was canceled, or its instance is draining. */
export interface Ended {
  readonly _tag: "Ended"
}

export const ended: Ended = { _tag: "Ended" }

export type Result = Found | { readonly _tag: "Missing" } | Page | Written | Failure

/** Lets the gateway read this node's copy. The database thread checks it before each batch, so a late renewal or
 * revocation cannot cause a stale read. */
export interface Lease {
  readonly term: string
  /** The engine's pass. */
  readonly pass: string
  /** In milliseconds of `process.hrtime`, which all threads share. */
  readonly until: number
  /** The store's time minus that clock's. */
  readonly offset: number
}

export interface LeasedRead {
  readonly lease: Lease
  /** The namespace and then the key of each read. Objects would take longer to copy between threads. */
  readonly names: ReadonlyArray<string>
}

/** A result from a write that may still be dropped. It serves only a read that `allowsStale`. */
export interface Doubtful {
  readonly _tag: "Doubtful"
  readonly result: Result | Oversized
}

/** Undefined if the copy has refused the lease, or has failed. A value that is stored in parts is `Oversized`. */
export type LeasedResults = ReadonlyArray<Result | Oversized | Doubtful> | undefined

export const failure = (reason: Failure["reason"], message: string): Failure => ({ _tag: "Failure", reason, message })
