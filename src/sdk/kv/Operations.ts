/** Builds and validates key-value operations, for the binding and the gateway alike. Invalid input throws `KvError`. */
import * as KvLink from "../../contract/protocol/KvLink.ts"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import { type Code, KvError } from "./KvError.ts"
import type { Lifetime, ListOptions, Page } from "./Namespace.ts"

/** An operation without its value. Until the gateway has authorized it, `namespace` is the name of a binding. */
export type Head =
  | Exclude<KvLink.Operation, KvLink.Put | KvLink.Commit>
  | Omit<KvLink.Put, "value">
  | Pick<KvLink.Commit, "_tag" | "namespace" | "usesReserve">

export interface Failure extends Omit<KvLink.Failure, "reason"> {
  readonly reason: Code
}

export type Result = Exclude<KvLink.Result, KvLink.Failure> | KvLink.Oversized | Failure

export type Fields = Readonly<Record<string, unknown>>

/** Larger values travel apart from other operations, and count toward the node's memory budget. */
export const smallBytes = 64 * 1024
/** Rejects a time in milliseconds that was passed as seconds. */
const maxMs = 1e14
const maxVersionBytes = 256
/** Leaves room for Base64 and JSON around the largest commit. */
export const maxCommitBytes = 4 * 1024 * 1024
/** No key has this version, because a real one contains a dot. */
export const noVersion = "none"

export const invalid = (message: string): never => {
  throw new KvError("invalid", message)
}

export const failure = (reason: Code, message: string): Failure => ({ _tag: "Failure", reason, message })

export const toFailure = (error: unknown): Failure => {
  if (!(error instanceof KvError)) throw error
  return failure(error.code, error.message)
}

export const reject = (result: Result): never => {
  throw result._tag === "Failure"
    ? new KvError(result.reason, result.message)
    : new KvError("unavailable", `the node sent an unexpected ${result._tag} response`)
}

/** Adds to a counter's text. */
export const addTo = (text: string, by: number): number | KvLink.Failure => {
  if (!/^-?\d{1,16}$/.test(text)) return KvLink.failure("not-a-counter", "the key's value is not a decimal integer")
  const count = Number(text) + by
  return Number.isSafeInteger(Number(text)) && Number.isSafeInteger(count)
    ? count
    : KvLink.failure("not-a-counter", `a counter must stay within ±${Number.MAX_SAFE_INTEGER}`)
}

export const unbound = (declared: Iterable<unknown>): KvError => {
  const known = [...declared].join(", ")
  return new KvError(
    "unbound",
    `the function has no such binding${known && `, only ${known}`}: add it to "kv" in function.json`
  )
}

export const checkSize = (name: string, size: number, max: number): void => {
  if (size > max) throw new KvError("too-large", `${name} exceeds the limit of ${max} bytes`)
}

const text = (name: string, value: unknown, maxBytes: number): string => {
  if (typeof value !== "string") return invalid(`${name} must be a string`)
  if (value.length * 3 > maxBytes) checkSize(name, Buffer.byteLength(value), maxBytes)
  return value.isWellFormed() ? value : invalid(`${name} has a lone surrogate, which UTF-8 cannot encode`)
}

const optionalText = (name: string, value: unknown, maxBytes: number): string | undefined =>
  value === undefined ? undefined : text(name, value, maxBytes) || invalid(`${name} must not be empty`)

const integer = (value: unknown, min: number, max: number, rule: string): number =>
  typeof value === "number" && Number.isInteger(value) && value >= min && value <= max ? value : invalid(rule)

const time = (value: unknown, minMs: number, rule: string): number | undefined =>
  value === undefined ? undefined : integer(value, minMs, maxMs, rule)

export const checkJson = (value: string | undefined): string | undefined => {
  try {
    if (value !== undefined) JSON.parse(value)
    return value
  } catch {
    return invalid("the metadata must be JSON")
  }
}

export const parseKey = (value: unknown): string => {
  const key = text("the key", value, KvLink.maxKeyBytes)
  return key === "" || key === "." || key === ".." ? invalid(`the key must not be empty, "." or ".."`) : key
}

export const parseAwait = ({ key, version }: Fields, namespace: string): KvLink.Await => ({
  _tag: "Await",
  namespace,
  key: parseKey(key),
  version: version === null ? null : optionalText("the version", version, maxVersionBytes)
})

/** Copies the known fields of an operation whose value has `size` bytes. */
export const parse = (fields: Fields, namespace: string, size: number): Head => {
  const { _tag, after, by, ifVersion: version, limit, maxBytes = smallBytes, prefix } = fields
  if (_tag === "Commit") {
    checkSize("the transaction's JSON", size, maxCommitBytes)
    const usesReserve = fields["usesReserve"] === true && KvNames.isDatabase(namespace)
    return usesReserve ? { _tag, namespace, usesReserve } : { _tag, namespace }
  }

  checkSize("the value", size, _tag === "Put" ? KvLink.maxValueBytes : 0)
  // The usual read leaves the field out of its JSON.
  const allowsStale = fields["allowsStale"] === true || undefined
  if (_tag === "List") {
    return {
      _tag,
      namespace,
      allowsStale,
      isReversed: fields["isReversed"] === true || undefined,
      withValues: fields["withValues"] === true || undefined,
      prefix: text("the prefix", prefix, KvLink.maxKeyBytes),
      after: optionalText("the cursor", after, 2 * KvLink.maxKeyBytes),
      limit: integer(limit, 1, KvLink.maxPageSize, `limit must be an integer from 1 to ${KvLink.maxPageSize}`)
    }
  }
  const key = parseKey(fields["key"])
  if (_tag === "Get") {
    const reserved = integer(maxBytes, 0, KvLink.maxValueBytes, "maxBytes is out of range")
    return { _tag, namespace, key, allowsStale, maxBytes: reserved }
  }

  const idempotencyKey = optionalText("the idempotency key", fields["idempotencyKey"], KvLink.maxIdempotencyKeyBytes)
  const ifVersion = version === null ? null : optionalText("ifVersion", version, maxVersionBytes)
  const orContent = optionalText("orContent", fields["orContent"], maxVersionBytes)
  if (_tag === "Delete") return { _tag, namespace, key, idempotencyKey, ifVersion, ...orContent && { orContent } }

  const ttlMs = time(fields["ttlMs"], 1, "expirationTtl must be a number of seconds, at least 0.001")
  const expiresAt = time(fields["expiresAt"], 1000, "expiration must be in seconds since the Unix epoch")
  if (_tag === "Put") {
    const metadata = checkJson(optionalText("the metadata", fields["metadata"], KvLink.maxMetadataBytes))
    const put = { _tag, namespace, key, idempotencyKey, ifVersion, ttlMs, expiresAt, metadata } as const
    const keepsLifetime = fields["keepsLifetime"] === true
    return keepsLifetime || orContent !== undefined ? { ...put, keepsLifetime, orContent } : put
  }
  if (_tag === "Touch") {
    if ((ttlMs ?? expiresAt) === undefined) invalid("a renewal needs expirationTtl or expiration")
    if (fields["metadata"] !== undefined) invalid("a renewal takes no metadata")
    return { _tag, namespace, key, idempotencyKey, ifVersion, ttlMs, expiresAt }
  }
  if (_tag !== "Increment") return invalid("the operation is unknown")
  if (ifVersion !== undefined || fields["metadata"] !== undefined) {
    invalid("an increment takes no condition or metadata")
  }
  const amount = integer(by, Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER, "the increment must be a safe integer")
  return { _tag, namespace, key, idempotencyKey, ttlMs, expiresAt, by: amount }
}

/** Identifies a value and its metadata. JSON cannot contain the separator. */
export const fingerprint = (value: Uint8Array, metadata: string | null | undefined): string =>
  process.getBuiltinModule("node:crypto").createHash("sha256").update(`${metadata ?? ""}\0`).update(value).digest(
    "base64url"
  )

const toMs = (seconds: number | undefined): number | undefined =>
  seconds === undefined || seconds === null ? undefined : Math.round(Number(seconds) * 1000)

export const lifetime = ({ expiration, expirationTtl }: Lifetime, now: () => number = Date.now): KvLink.Lifetime => {
  const ttlMs = toMs(expirationTtl)
  const expiresAt = ttlMs === undefined ? toMs(expiration) : undefined
  if (expiresAt !== undefined && expiresAt <= now()) invalid("expiration must be in the future")
  return { ttlMs, expiresAt }
}

/** The fields of a read. A gateway on 0.11.0 knows only `isConsistent`, which its own bundles turn off by default. */
export const freshness = (consistent?: unknown): Omit<Fields, "_tag"> =>
  consistent === false ? { allowsStale: true } : { isConsistent: true }

const toCursor = (after: string): string => Buffer.from(after).toString("base64url")

export const list = ({ after: start, consistent, cursor, limit, prefix, reverse, values }: ListOptions): Fields => {
  const after = cursor ? Buffer.from(text("the cursor", cursor, Infinity), "base64url").toString() : undefined
  if (after !== undefined && toCursor(after) !== cursor) invalid("the cursor must come from the previous page")
  return {
    _tag: "List",
    ...freshness(consistent),
    prefix: prefix ?? "",
    after: after ?? (typeof start === "string" && start !== "" ? start : undefined),
    isReversed: reverse === true,
    withValues: values === "text" || values === "json",
    limit: limit === 0 ? KvLink.maxPageSize : Number(limit ?? KvLink.maxPageSize)
  }
}

export const toSeconds = (ms: number): number => Math.floor(ms / 1000)

export const toPage = (page: KvLink.Page, parseJson: (text: string) => unknown = JSON.parse): Page => {
  const keys = page.keys.map(({ expiresAt, key, metadata, text: value }) => ({
    name: key,
    ...value !== undefined && { value },
    ...expiresAt !== undefined && { expiration: toSeconds(expiresAt) },
    ...metadata !== undefined && { metadata: parseJson(metadata) }
  }))
  return page.next === undefined
    ? { keys, list_complete: true, cacheStatus: null }
    : { keys, list_complete: false, cursor: toCursor(page.next), cacheStatus: null }
}

export const isRead = ({ _tag }: Head): boolean => _tag === "Get" || _tag === "List"

const keysPerUnit = smallBytes / (KvLink.maxKeyBytes + KvLink.maxMetadataBytes)

/** How many operations in flight this one counts as. */
export const unitsOf = (head: Head): number => {
  if (head._tag !== "List") return 1
  return Math.ceil(head.limit / keysPerUnit) + (head.withValues === true ? 1 + KvLink.pageValueBytes / smallBytes : 0)
}

/** The most memory that an operation's value can need. */
export const bytesOf = (head: Head, size: number): number => head._tag === "Get" ? head.maxBytes ?? 0 : size

/** Repeats a read with room for its value. A value that grows meanwhile gets the maximum, so the third read fits. */
export const enlarge = (get: KvLink.Get, { size }: KvLink.Oversized): KvLink.Get => ({
  ...get,
  maxBytes: get.maxBytes === smallBytes ? size : KvLink.maxValueBytes
})
