/** Reads and writes a function's workflow keys. One transaction changes an execution with its entries, its index and the
 * counts, so they always agree, also in a backup. Operations reject with `KvError`. */
import { KvError } from "../kv/KvError.ts"
import type { Key, Transaction, Transactional } from "../kv/Namespace.ts"
import * as Execution from "./Execution.ts"
import * as History from "./History.ts"
import { summarize, WorkflowKeys } from "./WorkflowKeys.ts"

type Stored = Execution.Execution | undefined
type Change = (old: Stored, tx: Transaction) => Stored | Promise<Stored>

export interface Loaded {
  readonly entries: Map<string, History.Entry>
  /** The keys of their parts. */
  readonly keys: Array<string>
  /** The size of their JSON. */
  bytes: number
}

/** A transaction's values have up to 64 KiB, and a code point takes up to four bytes. */
const parts = /[^]{1,16384}/gu
/** The limit on the JSON of a payload, a result or a signal. */
export const maxValueBytes = 256 * 1024
/** Leaves room for a commit's other writes. */
export const maxWrites = 900
/** The keys of a finished execution last a little longer than the record that refers to them. */
export const retainedSeconds = Execution.retentionMs / 1000 + 3600
const maxVersions = 20
const reuseSeconds = 60
/** The limit of one `get`. */
export const maxKeysPerRead = 100

/** A payload, a result, a signal or a history exceeds a limit of workflows. Nothing has changed. */
export class LimitError extends Error {
  override readonly name: string = "WorkflowLimitError"
}

/** Is listed among the workflows of a version that can run today's format. */
export const formatMark = `.format/${Execution.format}`

export const checkSize = (subject: string, text: string): string => {
  if (Buffer.byteLength(text) <= maxValueBytes) return text
  const advice = "store the data elsewhere, and pass a reference"
  throw new LimitError(`${subject} exceeds the limit of ${maxValueBytes} bytes as JSON: ${advice}`)
}

export const parse = (text: string | null): Stored => {
  const execution: Stored = text === null ? undefined : JSON.parse(text)
  if (execution === undefined || execution.format <= Execution.format) return execution
  throw new KvError("invalid", `the execution has format ${execution.format}: deploy with a later release of Shoal`)
}

const partKey = (prefix: string, index: number): string => prefix + String(index).padStart(2, "0")

/** Returns the keys. */
const putParts = (tx: Transaction, prefix: string, text: string, expirationTtl?: number): ReadonlyArray<string> =>
  (text.match(parts) ?? []).map((part, index) => {
    tx.put(partKey(prefix, index), part, { expirationTtl })
    return partKey(prefix, index)
  })

/** Joins values by the directory of their keys. An entry that was written between two pages of a listing lacks its first
 * parts, and is left for the next one. */
const addParts = (loaded: Loaded, keys: ReadonlyArray<Key>): void => {
  for (const [prefix, group] of Map.groupBy(keys, ({ name }) => name.slice(0, name.lastIndexOf("/") + 1))) {
    if (group[0]?.name !== partKey(prefix, 0)) continue

    const text = group.map(({ value }) => value).join("")
    const entry: History.Entry = JSON.parse(text)
    loaded.entries.set(History.idOf(entry), entry)
    loaded.keys.push(...group.map(({ name }) => name))
    loaded.bytes += Buffer.byteLength(text)
  }
}

export class Records {
  readonly kv: Transactional
  readonly keys: WorkflowKeys

  /** `name` is the function's. */
  constructor(kv: Transactional, name: string) {
    this.kv = kv
    this.keys = new WorkflowKeys(name)
  }

  async read(address: Execution.Address): Promise<Stored> {
    return parse(await this.kv.get<"text">(this.keys.execution(address), { consistent: true }))
  }

  /** A holder's read can find a write that the primary has not applied yet, and that a failover could undo. A commit
   * cannot. */
  confirm(address: Execution.Address): Promise<Stored> {
    return this.update(address, (old) => old)
  }

  /** Like `read`, but confirms a result, because its caller will act on that. */
  async readResult(address: Execution.Address): Promise<Stored> {
    const execution = await this.read(address)
    return execution?.end === undefined ? execution : this.confirm(address)
  }

  /** Replaces an execution. `change` may run several times, and may write the execution's other keys. Others rarely write
   * a record while a run has its lock, so with `hasLock`, the first attempt reuses the instance's last commit. */
  update(
    address: Execution.Address,
    change: Change,
    { hasLock = false } = {}
  ): Promise<Stored> {
    return this.kv.transaction((tx) => this.updateIn(tx, address, change, hasLock ? reuseSeconds : 0))
  }

  /** Like `update`, as a part of a transaction. */
  async updateIn(tx: Transaction, address: Execution.Address, change: Change, cacheTtl = 0): Promise<Stored> {
    const old = parse(await tx.get<"text">(this.keys.execution(address), { cacheTtl }))
    const next = await change(old, tx)
    if (next !== old) this.#replace(tx, address, { old, next })
    return next
  }

  #replace(tx: Transaction, address: Execution.Address, { next, old }: Record<"next" | "old", Stored>): void {
    const { keys } = this
    const oldIndex = old && keys.index(address, old)
    const nextIndex = next && keys.index(address, next)
    if (oldIndex !== undefined && oldIndex !== nextIndex) tx.delete(oldIndex)
    if (old?.state !== next?.state) {
      if (old !== undefined) tx.increment(keys.count(old.state, address.workflow), -1)
      if (next !== undefined) tx.increment(keys.count(next.state, address.workflow), 1)
    }
    if (next === undefined || nextIndex === undefined) return tx.delete(keys.execution(address))

    // A change to a finished execution does not extend its life.
    const isFinal = Execution.isFinal(next.state)
    const expiration = isFinal && old?.state === next.state ? (next.since + Execution.retentionMs) / 1000 : undefined
    const lifetime = isFinal && expiration === undefined
      ? { expirationTtl: Execution.retentionMs / 1000 }
      : { expiration }
    tx.put(keys.execution(address), JSON.stringify(next), lifetime)
    tx.put(nextIndex, "", { ...lifetime, metadata: summarize(next) })
  }

  #prefixOf(incarnation: string, id: string): string {
    const digest = process.getBuiltinModule("node:crypto").hash("sha256", JSON.stringify(id), "base64url")
    return `${this.keys.entries(incarnation)}${digest.slice(0, 22)}/`
  }

  async hasEntry(source: Pick<Transaction, "get">, incarnation: string, id: string): Promise<boolean> {
    return await source.get(partKey(this.#prefixOf(incarnation, id), 0), { consistent: true }) !== null
  }

  /** Returns its keys. */
  putEntry(
    tx: Transaction,
    incarnation: string,
    entry: History.Entry,
    text = JSON.stringify(entry)
  ): ReadonlyArray<string> {
    return putParts(tx, this.#prefixOf(incarnation, History.idOf(entry)), text)
  }

  deleteEntry(tx: Transaction, incarnation: string, entry: History.Entry): void {
    const prefix = this.#prefixOf(incarnation, History.idOf(entry))
    JSON.stringify(entry).match(parts)?.forEach((_, index) => tx.delete(partKey(prefix, index)))
  }

  /** Lists the keys under a prefix, a page at a time. A page's values fit in one commit. */
  async *pages(prefix: string, values?: "text"): AsyncGenerator<ReadonlyArray<Key>> {
    let cursor: string | undefined
    do {
      const page = await this.kv.list({ prefix, cursor, values, limit: maxWrites, consistent: true })
      yield page.keys
      cursor = page.cursor
    } while (cursor !== undefined)
  }

  async load(incarnation: string): Promise<Loaded> {
    const loaded: Loaded = { entries: new Map(), keys: [], bytes: 0 }
    addParts(loaded, (await Array.fromAsync(this.pages(this.keys.entries(incarnation), "text"))).flat())
    return loaded
  }

  /** Adds the entries that others have written since, without reading the rest again. */
  async loadMore(incarnation: string, loaded: Loaded): Promise<void> {
    const known = new Set(loaded.keys)
    const listed = (await Array.fromAsync(this.pages(this.keys.entries(incarnation)))).flat()
    const names = listed.flatMap(({ name }) => known.has(name) ? [] : name)
    const found: Array<Key> = []
    for (let at = 0; at < names.length; at += maxKeysPerRead) {
      const values = await this.kv.get(names.slice(at, at + maxKeysPerRead), { consistent: true })
      for (const [name, value] of values) if (value !== null) found.push({ name, value })
    }
    addParts(loaded, found)
  }

  putEnding(tx: Transaction, incarnation: string, text: string, expires: boolean): void {
    putParts(tx, this.keys.end(incarnation), text, expires ? retainedSeconds : undefined)
  }

  /** Returns the payload's JSON. */
  findPayload({ payload }: Execution.Execution, { entries }: Loaded): string | undefined {
    const outcome = entries.get(History.idOf({ kind: "payload", name: "" }))?.outcome
    return payload ?? (outcome !== undefined && "value" in outcome ? JSON.stringify(outcome.value) : undefined)
  }

  /** An Effect workflow keeps its payload after its end only if it has failed. */
  async readPayload(execution: Execution.Execution): Promise<string | undefined> {
    return execution.payload ?? (await this.readEnding(execution))?.payload ??
      this.findPayload(execution, await this.load(execution.incarnation))
  }

  async readEnding({ end, incarnation }: Execution.Execution): Promise<History.Ending | undefined> {
    if (end === undefined) return undefined
    if (end.text !== undefined) return JSON.parse(end.text)

    const pages = await Array.fromAsync(this.pages(this.keys.end(incarnation), "text"))
    return JSON.parse(pages.flat().map(({ value }) => value).join(""))
  }

  /** Records that a version has a workflow's handler, so that `shoal doctor` can tell when the live one lacks it. */
  async register(version: string, workflow: string): Promise<void> {
    const toHandlers = (text: string | null): ReadonlyMap<string, ReadonlyArray<string>> =>
      new Map(JSON.parse(text ?? "[]"))
    if (toHandlers(await this.kv.get(this.keys.handlers)).get(version)?.includes(workflow) === true) return

    await this.kv.update(this.keys.handlers, (text) => {
      const known = toHandlers(text)
      const others = [...known].filter(([each]) => each !== version).slice(1 - maxVersions)
      return JSON.stringify([...others, [version, [...new Set([...known.get(version) ?? [formatMark], workflow])]]])
    })
  }
}
