/** The JSON form of a commit, and its limits. A binding sends it as the value of a frame, and the HTTP API takes it as a
 * body, so this is the only decoder. Apps bundle the encoder, so later releases must keep accepting it. */
import * as KvLink from "../../contract/protocol/KvLink.ts"
import { parseExactly } from "./ExactJson.ts"
import { KvError } from "./KvError.ts"
import * as Operations from "./Operations.ts"

export const maxReads = 1000
export const maxWrites = 1000
export const maxBytes = 1024 * 1024

/** A lifetime that was in the future when the transaction set it may end before the commit arrives. */
const lateMs = 3_600_000

type Fields = Operations.Fields

/** Counts a transaction's reads and writes. Throws `KvError` at the first one that exceeds a limit. */
export class Budget {
  #reads = 0
  #writes = 0
  #bytes = 0

  read(key: string): void {
    this.#reads++
    if (this.#reads > maxReads) throw new KvError("too-large", `a transaction is limited to ${maxReads} reads`)
    this.#add(Buffer.byteLength(key))
  }

  write(change: KvLink.Change): void {
    this.#writes++
    if (this.#writes > maxWrites) throw new KvError("too-large", `a transaction is limited to ${maxWrites} writes`)
    this.#add(Buffer.byteLength(change.key))
    if (change._tag !== "Put") return

    Operations.checkSize("a value in a transaction", change.value.length, Operations.smallBytes)
    this.#add(change.value.length + Buffer.byteLength(change.metadata ?? ""))
  }

  /** Whether both together are within the limits. */
  fits(other: Budget): boolean {
    return this.#reads + other.#reads <= maxReads && this.#writes + other.#writes <= maxWrites &&
      this.#bytes + other.#bytes <= maxBytes
  }

  absorb(other: Budget): void {
    this.#reads += other.#reads
    this.#writes += other.#writes
    this.#bytes += other.#bytes
  }

  #add(bytes: number): void {
    this.#bytes += bytes
    Operations.checkSize("the size of a transaction's keys and new values", this.#bytes, maxBytes)
  }
}

/** Validates one write of a transaction, as a single operation's. */
export const toChange = (fields: Fields, namespace: string, value: Uint8Array): KvLink.Change => {
  const head = Operations.parse(fields, namespace, value.length)
  if (head._tag === "Put") return { ...head, value }
  return head._tag === "Delete" || head._tag === "Increment"
    ? head
    : Operations.invalid(`the "op" of a write must be "put", "delete" or "increment"`)
}

const toSeconds = (ms: number | undefined): number | undefined => ms === undefined ? undefined : ms / 1000

const encodeChange = (change: KvLink.Change): object => {
  const { key } = change
  if (change._tag === "Delete") return { op: "delete", key }

  const lifetime = { expirationTtl: toSeconds(change.ttlMs), expiration: toSeconds(change.expiresAt) }
  if (change._tag === "Increment") return { op: "increment", key, by: change.by, ...lifetime }

  const { keepsLifetime: keepTtl, metadata, value } = change
  const base64 = Buffer.from(value.buffer, value.byteOffset, value.length).toString("base64")
  return { op: "put", key, base64, metadata: metadata && parseExactly(metadata), keepTtl, ...lifetime }
}

export const encode = ({ checks, claim, writes }: Omit<KvLink.Commit, "_tag" | "namespace">): Uint8Array =>
  Buffer.from(JSON.stringify({ checks, writes: writes.map(encodeChange), claim }))

/** A misspelled field would otherwise drop a check or a lifetime. */
const toFields = (value: unknown, name: string, allowed: ReadonlyArray<string>): Fields => {
  const isObject = typeof value === "object" && value !== null && !Array.isArray(value)
  return isObject && Object.keys(value).every((field) => allowed.includes(field))
    ? value as Fields
    : Operations.invalid(`${name} must be an object, whose fields can be ${allowed.join(", ")}`)
}

const toList = (value: unknown = [], name: string): ReadonlyArray<unknown> =>
  Array.isArray(value) ? value : Operations.invalid(`"${name}" must be an array`)

const decodeCheck = (value: unknown): KvLink.Check => {
  const { key, version } = toFields(value, "a check", ["key", "version"])
  if (version === undefined) Operations.invalid(`a check needs a "version", which is null for a missing key`)

  // An ETag has quotes, and a waiting read gives a missing key one too.
  const bare = typeof version === "string" ? version.replace(/^"(.*)"$/, "$1") : version
  const ifVersion = bare === Operations.noVersion ? null : bare
  const change = toChange({ _tag: "Delete", key, ifVersion }, "", new Uint8Array())
  return { key: change.key, version: "ifVersion" in change ? change.ifVersion ?? null : null }
}

const decodeValue = ({ base64, value }: Fields): Uint8Array => {
  if (typeof value === "string" && base64 === undefined) return new TextEncoder().encode(value)

  const bytes = typeof base64 === "string" && value === undefined ? Buffer.from(base64, "base64") : undefined
  return bytes !== undefined && bytes.toString("base64") === base64
    ? new Uint8Array(bytes)
    : Operations.invalid(`a put needs either a "value", as text, or "base64"`)
}

const operations: ReadonlyMap<unknown, readonly [tag: string, ...fields: ReadonlyArray<string>]> = new Map([
  ["put", ["Put", "value", "base64", "metadata", "keepTtl", "expirationTtl", "expiration"]],
  ["delete", ["Delete"]],
  ["increment", ["Increment", "by", "expirationTtl", "expiration"]]
])

const decodeChange = (value: unknown, namespace: string, now: number): KvLink.Change => {
  const [_tag, ...allowed] = operations.get(Object(value).op) ??
    Operations.invalid(`the "op" of a write must be "put", "delete" or "increment"`)
  const fields = toFields(value, "a write", ["op", "key", ...allowed])
  const { by = 1, keepTtl = false, key, metadata = null } = fields
  if (typeof keepTtl !== "boolean") Operations.invalid("keepTtl must be true or false")

  const lifetime = Operations.lifetime(fields, () => now - lateMs)
  const rest = { keepsLifetime: keepTtl, metadata: metadata === null ? undefined : JSON.stringify(metadata) }
  return toChange(
    { _tag, key, by, ...lifetime, ...rest },
    namespace,
    _tag === "Put" ? decodeValue(fields) : new Uint8Array()
  )
}

const decodeClaim = (value: unknown): KvLink.Claim => {
  const { ageMs = 0, id, ms } = toFields(value, "a claim", ["id", "ms", "ageMs"])
  if (typeof ageMs !== "number" || !Number.isFinite(ageMs) || ageMs < 0) {
    return Operations.invalid(`a claim's "ageMs" must be a number of at least 0`)
  }
  return typeof id === "string" && id.length <= 64 && typeof ms === "number" && ms > 0 && ms <= KvLink.maxClaimMs
    ? { id, ms, ageMs }
    : Operations.invalid(`a claim needs an "id" of up to 64 characters, and up to ${KvLink.maxClaimMs} "ms"`)
}

const decoder = /* @__PURE__ */ new TextDecoder("utf-8", { fatal: true })

/** Only metadata keeps all the digits of its numbers, as it does in a single write. */
const parse = (bytes: Uint8Array): unknown => {
  try {
    const text = decoder.decode(bytes)
    const commit = JSON.parse(text)
    // A binding's JSON usually survives a round trip, which is cheaper to check than to parse again.
    const isExact = !text.includes(`"metadata"`) || JSON.stringify(commit) === text
    if (isExact || !Array.isArray(commit?.writes)) return commit

    const { writes: exact } = Object(parseExactly(text))
    const withExact = (write: Fields | null, at: number) =>
      write?.["metadata"] ? { ...write, metadata: exact[at].metadata } : write
    return { ...commit, writes: commit.writes.map(withExact) }
  } catch {
    // The original error quotes the text, and would end up in the log.
    return Operations.invalid("a transaction must be JSON, in UTF-8")
  }
}

/** Throws `KvError`. `now` is in Unix milliseconds. */
export const decode = (namespace: string, bytes: Uint8Array, now: number): KvLink.Commit => {
  const fields = toFields(parse(bytes), "a transaction", ["checks", "writes", "claim"])
  const budget = new Budget()
  const checks = toList(fields["checks"], "checks").map((value) => {
    const check = decodeCheck(value)
    budget.read(check.key)
    return check
  })
  const writes = toList(fields["writes"], "writes").map((value) => {
    const change = decodeChange(value, namespace, now)
    budget.write(change)
    return change
  })
  return {
    _tag: "Commit",
    namespace,
    checks,
    writes,
    claim: fields["claim"] === undefined ? undefined : decodeClaim(fields["claim"])
  }
}

/** Joins a head and its value, for the store. */
export const assemble = (
  head: Operations.Head,
  value: Uint8Array,
  now: () => number
): KvLink.Operation | Operations.Failure => {
  if (head._tag === "Put") return Object.assign(head, { value })
  if (head._tag !== "Commit") return head
  try {
    return { ...head, ...decode(head.namespace, value, now()) }
  } catch (error) {
    return Operations.toFailure(error)
  }
}

export const unrequested: Operations.Failure = Operations.failure(
  "invalid",
  `the function forbids transactions: remove "transactions": false from its function.json`
)
