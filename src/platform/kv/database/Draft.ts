/** Builds the next batch from the callers' writes, for either engine. It only reads the table.
 *
 * Invariants: K6 (a commit applies all of its writes or none). */
import { hash } from "node:crypto"
import { failure } from "../../../contract/protocol/KvLink.ts"
import * as HybridClock from "../../../library/cluster/state/HybridClock.ts"
import { addTo, fingerprint } from "../../../sdk/kv/Operations.ts"
import * as Gate from "../engine/Gate.ts"
import type { Batch, Commit, Result, Row, Single, Submission, Write } from "../KvSchemas.ts"
import * as Paths from "../Paths.ts"
import * as Claims from "./Claims.ts"
import * as Rows from "./Rows.ts"
import { adjust, type Table } from "./Table.ts"
import { Tally } from "./Tally.ts"

export interface Conditions {
  readonly term: string
  readonly now: number
  readonly maxBytes: number
  /** The namespaces of previews and environments, which must leave the store's last part to production. */
  readonly expendable?: ReadonlyArray<string>
  /** A holder whose disk is nearly full. */
  readonly fullNode: string | undefined
  /** The blobs that every holder has. */
  readonly blobs: ReadonlyArray<string>
  /** Whether the sequence numbers after the previous one are reserved, so that they need not follow the clock. */
  readonly isReserved?: boolean
}

/** Lets a retry return the results of its first attempt. It is replicated with the writes. */
interface Receipt {
  readonly number: number
  readonly results: ReadonlyArray<Result>
}

interface Attempt {
  readonly id: string
  readonly number: number
  /** The namespace whose limit the receipt counts toward. */
  readonly owner?: string | undefined
}

const expendableShare = 0.75
const receiptMs = 3_600_000
/** A session's receipt is rewritten in every batch, but renewed only this often. Each renewal moves it in an index, which
 * adds a page to the sync. */
const renewalMs = 60_000
/** The most that the receipt of one write takes, apart from the name of its namespace. */
const receiptBytes = 256

const reserveOf = (limit: number): number => limit / 4 + 8 * 1024 * 1024

const textOf = ({ value }: Row): string => Buffer.from(value.buffer, value.byteOffset, value.length).toString()
const encoder = new TextEncoder()

const claimed = {
  ...failure("overloaded", "another transaction has reserved a key for a moment; try again"),
  isClaimed: true
}

const receiptOf = (write: Write): string | undefined => {
  if (write._tag === "Commit") return undefined
  const { idempotencyKey, key, namespace } = write
  if (idempotencyKey === undefined) return undefined
  const kind = write._tag === "Increment" ? write.by : write._tag
  return hash("sha256", JSON.stringify([namespace, key, kind, idempotencyKey]), "base64url")
}

const expiryOf = (receipt: Row | undefined, now: number): number => {
  const current = receipt?.expiresAt ?? 0
  const renewed = now + receiptMs
  return Math.abs(renewed - current) < renewalMs ? current : renewed
}

const meetsCondition = ({ ifVersion, orContent }: Single, live: Row | undefined): boolean => {
  if (ifVersion === undefined || ifVersion === (live === undefined ? null : Rows.versionOf(live))) return true
  return orContent !== undefined && live?.blob === null && orContent === fingerprint(live.value, live.metadata)
}

const targetsOf = (write: Write): ReadonlyArray<string> =>
  (write._tag === "Commit" ? write.writes : [write]).map(({ key }) => Paths.of(write.namespace, key))

const checkedBy = (write: Write): ReadonlyArray<string> =>
  write._tag === "Commit"
    ? [Claims.pathOf(write.namespace), ...write.checks.map(({ key }) => Paths.of(write.namespace, key))]
    : []

/** The rows that a submission may read. */
export const pathsOf = ({ session, writes }: Submission): ReadonlyArray<string> => [
  ...writes.flatMap(targetsOf),
  ...writes.flatMap(checkedBy),
  ...new Set(writes.map(({ namespace }) => Paths.of(Paths.limits, namespace))),
  ...[session, ...writes.flatMap((write) => receiptOf(write) ?? [])].map((id) => Paths.of(Paths.receipts, id))
]

type Source = Pick<Table, "get" | "totals" | "usage">

export class Draft {
  readonly #table: Source
  readonly #conditions: Conditions
  readonly #rows = new Map<string, Row>()
  readonly #read = new Map<string, Row | undefined>()
  /** The changes to the namespaces that have a limit. */
  readonly #growth = new Tally()
  readonly #previous: number
  #gate: Gate.Gate
  #sequence: number
  #bytes: number
  #writes = 0

  constructor(table: Source, previous: number, gate: Gate.Gate, conditions: Conditions) {
    this.#gate = gate
    this.#table = table
    this.#conditions = conditions
    this.#previous = previous
    this.#sequence = Math.max(previous + 1, conditions.isReserved ? 0 : HybridClock.sequenceAt(conditions.now))
    this.#bytes = table.totals.bytes
  }

  /** Returns undefined if the gate refuses the submission, and no earlier attempt has applied it. */
  submit({ number, pass, session, writes }: Submission): ReadonlyArray<Result> | undefined {
    const apply = (write: Write): ReadonlyArray<Result> => {
      if (write._tag === "Commit") return [this.#commit(write)]
      const id = receiptOf(write)
      if (id === undefined) return [this.#write(write)]
      const owner = this.#limitOf(write.namespace) === undefined ? undefined : write.namespace
      return this.#once({ id, number: 0, owner }, [write], () => [this.#write(write)])
    }
    const isAdmitted = Gate.admits(this.#gate, pass, "write")
    const results = this.#once({ id: session, number }, writes, () => isAdmitted ? writes.flatMap(apply) : [])
    return results.length === writes.length ? results : undefined
  }

  finish(obsolete: ReadonlyArray<string>): Batch {
    const rows = [...this.#rows.values()]
    const previous = this.#previous
    let { totals } = this.#table
    for (const path of new Set([...obsolete, ...this.#rows.keys()])) {
      const old = this.#stored(path)
      if (old !== undefined) totals = adjust(totals, old, -1)
    }
    for (const row of rows) totals = adjust(totals, row, 1)
    return {
      rows,
      removed: obsolete,
      checksum: totals.checksum,
      previous,
      sequence: rows.length + obsolete.length > 0 ? this.#sequence : previous
    }
  }

  #get(path: string): Row | undefined {
    return this.#rows.get(path) ?? this.#stored(path)
  }

  #stored(path: string): Row | undefined {
    if (!this.#read.has(path)) this.#read.set(path, this.#table.get(path))
    return this.#read.get(path)
  }

  #stamp(path: string, content: Rows.Content | undefined): Row {
    return Rows.make(path, { writer: this.#conditions.term, sequence: ++this.#sequence }, content)
  }

  #limitOf(namespace: string): number | undefined {
    if (this.#table.usage.keysIn(Paths.limits) === 0 || this.#gate.state === "loading") return undefined
    const text = this.#stored(Paths.of(Paths.limits, namespace))?.metadata
    return text ? Number(text) : undefined
  }

  #once({ id, number, owner }: Attempt, writes: ReadonlyArray<Write>, run: () => ReadonlyArray<Result>) {
    const path = Paths.of(Paths.receipts, id)
    const stored = this.#get(path)
    // A move deletes the old receipts in its destination.
    const receipt = stored?.size ? JSON.parse(textOf(stored)) as Receipt : undefined
    if (stored !== undefined && receipt?.number === number) {
      // A holder that is still copying may lack these rows, and they are about to be acknowledged.
      this.#rows.set(path, stored)
      writes.forEach((write, i) => {
        const result = receipt.results[i]
        for (const target of targetsOf(write)) {
          const row = this.#get(target)
          if (row && result?._tag === "Written" && result.version === Rows.versionOf(row)) this.#rows.set(target, row)
        }
      })
      return receipt.results
    }
    const before = this.#writes
    const results = run()
    if (this.#writes > before) {
      const value = encoder.encode(JSON.stringify({ number, results } satisfies Receipt))
      const row = this.#stamp(path, { value, metadata: owner, expiresAt: expiryOf(stored, this.#conditions.now) })
      this.#rows.set(path, row)
      if (owner !== undefined) this.#growth.count(row, 1)
    }
    return results
  }

  #commit(commit: Commit): Result {
    const { now } = this.#conditions
    const { checks, claim, namespace } = commit
    const path = Claims.pathOf(namespace)
    const found = Claims.read(this.#get(path), now)
    const held = found !== undefined && Claims.yields(found, commit, now) ? undefined : found
    if (held !== undefined && Claims.blocks(held, commit)) return claimed

    const check = checks.findIndex(({ key, version }) => version !== this.#versionOf(Paths.of(namespace, key)))
    // A claim covers one attempt. If that fails too, other writes than commits are the cause.
    if (held !== undefined && held.id === claim?.id) this.#rows.set(path, this.#stamp(path, undefined))
    else if (check >= 0 && held === undefined && claim !== undefined) {
      this.#rows.set(path, this.#stamp(path, Claims.make(commit, claim, now)))
    }
    if (check >= 0) return { ...failure("condition-failed", "a key has changed since it was read"), check }
    return this.#writeAll(commit)
  }

  /** Returns null for a key that is missing or has expired. */
  #versionOf(path: string): string | null {
    const row = this.#get(path)
    return row !== undefined && Rows.isLive(row, this.#conditions.now) ? Rows.versionOf(row) : null
  }

  /** The rows share one sequence number, so the commit's receipt needs only one result. */
  #writeAll(commit: Commit): Result {
    const undo = this.#checkpoint(commit)
    const sequence = this.#sequence
    let version = ""
    for (const write of commit.writes) {
      this.#sequence = sequence
      const result = this.#write({ ...write, namespace: commit.namespace }, commit.usesReserve)
      if (result._tag !== "Written") {
        undo()
        return result
      }
      version = result.version
    }
    return { _tag: "Written", version }
  }

  /** Returns a function that undoes a commit's writes, including their share of the limits. */
  #checkpoint(commit: Commit): () => void {
    const { namespace } = commit
    const rows = targetsOf(commit).map((path) => [path, this.#rows.get(path)] as const)
    const bytes = this.#bytes
    const count = this.#writes
    const growth = this.#growth.bytesIn(namespace)
    return () => {
      for (const [path, row] of rows) {
        if (row === undefined) this.#rows.delete(path)
        else this.#rows.set(path, row)
      }
      this.#bytes = bytes
      this.#writes = count
      this.#growth.add({ namespace, keys: 0, bytes: growth - this.#growth.bytesIn(namespace) })
    }
  }

  #write(write: Single, usesReserve = false): Result {
    const { now } = this.#conditions
    const path = Paths.of(write.namespace, write.key)
    const old = this.#get(path)
    const live = old !== undefined && Rows.isLive(old, now) ? old : undefined
    if (!meetsCondition(write, live)) {
      const found = live === undefined ? "does not exist" : write.ifVersion === null ? "already exists" : "has changed"
      return failure("condition-failed", `the key ${found}`)
    }
    if (write._tag === "Delete") return this.#replace(write, old, this.#stamp(path, undefined))
    const expiresAt = write.ttlMs === undefined ? write.expiresAt : now + write.ttlMs
    if (write._tag === "Put") {
      const { blob, keepsLifetime, metadata, value } = write
      const content = { value, blob, metadata, expiresAt: keepsLifetime && live ? live.expiresAt : expiresAt }
      return this.#replace(write, old, this.#stamp(path, content), usesReserve)
    }
    if (write._tag === "Touch") {
      if (live === undefined) return { _tag: "Missing" }
      if (live.blob !== null) {
        return failure("too-large", `to renew a value of over ${Paths.maxInlineBytes} bytes, write it again`)
      }
      return this.#replace(write, old, this.#stamp(path, { value: live.value, metadata: live.metadata, expiresAt }))
    }

    const count = addTo(live === undefined ? "0" : textOf(live), write.by)
    if (typeof count !== "number") return count
    const value = encoder.encode(String(count))
    const row = this.#stamp(path, { value, metadata: live?.metadata, expiresAt: live ? live.expiresAt : expiresAt })
    const result = this.#replace(write, old, row)
    return result._tag === "Written" ? { ...result, count } : result
  }

  /** A write that frees space is always allowed, and so is the deletion of a key, whatever its receipt takes. */
  #exceeds(limit: number, { _tag, idempotencyKey, namespace }: Single, growth: number): boolean {
    if (_tag === "Delete" && growth < 0) return false
    const needed = growth + (idempotencyKey === undefined ? 0 : receiptBytes + namespace.length)
    return needed > 0 && this.#table.usage.bytesIn(namespace) + this.#growth.bytesIn(namespace) + needed > limit
  }

  #replace(write: Single, old: Row | undefined, row: Row, usesReserve = false): Result {
    const { blobs, expendable = [], fullNode, maxBytes } = this.#conditions
    const allow = (bytes: number): number => usesReserve ? bytes + reserveOf(bytes) : bytes
    const growth = Rows.bytesOf(row) - Rows.bytesOf(old)
    const { namespace } = write
    const limit = this.#limitOf(namespace)
    if (limit !== undefined && this.#exceeds(allow(limit), write, growth)) {
      const message =
        `${namespace} has reached its limit of ${limit} bytes, which counts idempotency keys for an hour; ` +
        "delete keys, or raise it with `shoal kv limit`"
      return { ...failure("full", message), isOwnLimit: true }
    }

    // A full store can still be moved, and be given limits.
    const isSetting = row.path === Gate.path || namespace === Paths.limits
    const grows = !isSetting && (growth > 0 || (growth === 0 && write.idempotencyKey !== undefined))
    if (fullNode !== undefined && !usesReserve && (grows || row.blob !== null)) {
      return failure("full", `the disk of ${fullNode} is nearly full; free some space there`)
    }
    // A move has checked the size of its keys, and their receipts must fit too.
    const needed = grows && this.#gate.state !== "loading" ? this.#bytes + growth : 0
    const remedy = "delete keys, or raise --kv-size on every node. `shoal kv status` names the largest namespaces"
    if (needed > allow(maxBytes * expendableShare) && expendable.includes(namespace)) {
      const message = `the rest of the store (${maxBytes} bytes) is reserved for production; ${remedy}`
      return { ...failure("full", message), isOwnLimit: true }
    }
    if (needed > allow(maxBytes)) return failure("full", `the store is full (${maxBytes} bytes); ${remedy}`)
    if (row.blob !== null && !blobs.includes(row.blob)) return { _tag: "Missing" }

    if (limit !== undefined) this.#growth.add({ namespace, keys: 0, bytes: growth })
    this.#bytes += growth
    this.#writes++
    if (row.path === Gate.path) this.#gate = Gate.decode(row)
    this.#rows.set(row.path, row)
    return { _tag: "Written", version: Rows.versionOf(row) }
  }
}
