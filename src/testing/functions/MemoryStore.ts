/** The key-value store on a table in memory. `Draft` and `Listing` decide each result, as they do on a node. */
import * as KvLink from "../../contract/protocol/KvLink.ts"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import type * as SqlLink from "../../contract/protocol/SqlLink.ts"
import { Draft } from "../../platform/kv/database/Draft.ts"
import * as Listing from "../../platform/kv/database/Listing.ts"
import * as Rows from "../../platform/kv/database/Rows.ts"
import { adjust, noTotals } from "../../platform/kv/database/Table.ts"
import { Tally } from "../../platform/kv/database/Tally.ts"
import * as Gate from "../../platform/kv/engine/Gate.ts"
import type { Row, Totals } from "../../platform/kv/KvSchemas.ts"
import * as Paths from "../../platform/kv/Paths.ts"
import * as Bindings from "../../runtime/executor/guest/Bindings.ts"
import type { Runner } from "../../runtime/gateway/kv/InlineRuns.ts"
import type { Run } from "../../sdk/kv/Client.ts"
import * as Commits from "../../sdk/kv/Commits.ts"
import type * as Namespace from "../../sdk/kv/Namespace.ts"
import * as NodeBinding from "../../sdk/kv/NodeBinding.ts"
import * as Operations from "../../sdk/kv/Operations.ts"
import type * as Watch from "../../sdk/kv/Watch.ts"
import * as SqlBinding from "../../sdk/sql/Binding.ts"
import type { Database } from "../../sdk/sql/Database.ts"
import * as OwnDatabase from "../../sdk/sql/OwnDatabase.ts"
import type { Plans } from "../../sdk/sql/Plans.ts"
import { SqlError } from "../../sdk/sql/SqlError.ts"
import type { MemoryDatabases } from "./MemoryDatabases.ts"
import { MemoryWaiters } from "./MemoryWaiters.ts"
import type { StoreFault } from "./Records.ts"
import { Steps } from "./Steps.ts"
import type { Timeline } from "./Timeline.ts"

/** The instance that has a binding. */
export interface User extends KvNames.Version {
  /** Ends its watches. */
  readonly drained?: AbortSignal
  readonly quota?: Watch.Quota
  readonly runner?: Runner
}

/** Rows leave it as they are found to have expired. */
class MemoryTable {
  totals: Totals = noTotals
  readonly usage = new Tally()
  readonly #rows = new Map<string, Row>()
  /** The paths, in the order of their bytes. */
  readonly #index: Array<Buffer> = []
  readonly #now: () => number

  constructor(now: () => number) {
    this.#now = now
  }

  get(path: string): Row | undefined {
    const row = this.#rows.get(path)
    if (row === undefined || Rows.isLive(row, this.#now())) return row
    this.totals = adjust(this.totals, row, -1)
    this.#rows.delete(path)
    this.#index.splice(this.#find(path), 1)
    return undefined
  }

  put(row: Row): void {
    const old = this.#rows.get(row.path)
    if (old === undefined) this.#index.splice(this.#find(row.path), 0, Buffer.from(row.path))
    this.totals = adjust(old === undefined ? this.totals : adjust(this.totals, old, -1), row, 1)
    this.#rows.set(row.path, row)
  }

  list(prefix: string, after: string, limit: number, isReversed = false): Array<Row> {
    if (isReversed) return this.#listReversed(prefix, after, limit)

    const rows: Array<Row> = []
    for (let at = Math.max(this.#find(prefix), this.#find(`${after}\0`)); rows.length < limit;) {
      const path = this.#index[at]?.toString()
      if (path?.startsWith(prefix) !== true) break
      const row = this.get(path)
      if (row === undefined) continue
      rows.push(row)
      at++
    }
    return rows
  }

  #listReversed(prefix: string, before: string, limit: number): Array<Row> {
    const rows: Array<Row> = []
    const beyond = this.#find(Buffer.concat([Buffer.from(prefix), Uint8Array.of(0xff)]))
    for (let at = (before === "" ? beyond : Math.min(beyond, this.#find(before))) - 1; rows.length < limit; at--) {
      const path = this.#index[at]?.toString()
      if (path?.startsWith(prefix) !== true) break
      const row = this.get(path)
      if (row !== undefined) rows.push(row)
    }
    return rows
  }

  /** Returns the position of the first path that is not smaller. */
  #find(path: string | Buffer): number {
    const bytes = Buffer.from(path)
    let low = 0
    for (let high = this.#index.length; low < high;) {
      const middle = (low + high) >>> 1
      if (bytes.compare(this.#index[middle] ?? bytes) > 0) low = middle + 1
      else high = middle
    }
    return low
  }
}

const conditions = { term: "test", maxBytes: KvLink.defaultStoreBytes, fullNode: undefined, blobs: [] }
/** A loop of operations must not starve the event loop, or the test could not even time out. */
const operationsPerTurn = 1000

/** A write that only confirms a read changes nothing. */
const changesData = (operation: KvLink.Operation): boolean => {
  if (operation._tag === "Commit") return operation.writes.length > 0
  if (operation._tag === "Touch") return operation.ifVersion !== Operations.noVersion
  return !Operations.isRead(operation)
}

export class MemoryStore {
  fault: StoreFault | undefined
  isClosed = false
  /** Set if any function has one. */
  databases: MemoryDatabases | undefined
  readonly steps = new Steps()
  readonly #timeline: Timeline
  readonly #table: MemoryTable
  readonly #waiters: MemoryWaiters
  #sequence = 0
  #operations = 0

  constructor(timeline: Timeline) {
    this.#timeline = timeline
    this.#table = new MemoryTable(timeline.now)
    this.#waiters = new MemoryWaiters(timeline, (path) => this.#table.get(path))
  }

  fail(fault: StoreFault): void {
    this.fault = fault
    if (fault.times === undefined) this.#waiters.noteOutage()
  }

  /** `user` is undefined for the test itself. */
  open(namespace: string, user?: User): Namespace.Transactional {
    const { drained, quota, runner } = user ?? {}
    const run: Run = async (head, value) => {
      if (++this.#operations % operationsPerTurn === 0) await new Promise<void>(this.#timeline.soon)
      const operation = Commits.assemble(head, value, this.#timeline.now)
      if (operation._tag === "Failure") return operation
      if (user === undefined) return this.#apply(operation)
      // A real instance would have exited.
      if (this.isClosed) return new Promise(() => {})
      if (operation._tag === "Commit" && !KvNames.hasTransactions(user)) return Commits.unrequested
      if (operation._tag !== "Commit" || runner === undefined) return this.#attempt(operation)

      const admitted = runner.admit(operation)
      if (admitted._tag === "Failure") return admitted
      const result = this.#attempt(admitted)
      runner.settle(admitted, result)
      return result
    }
    const awaitChange: Watch.Source["awaitChange"] = ({ key, version }, done) => {
      const findFault = () => user && this.#takeFault({ _tag: "Get", namespace, key })
      return this.#waiters.add({ path: Paths.of(namespace, key), version, done, findFault, drained })
    }
    const beginWait = () => this.#timeline.hold("waits")
    return NodeBinding.make(namespace, {
      run,
      awaitChange,
      beginWait,
      quota,
      now: this.#timeline.now,
      callSignal: Bindings.callSignal
    })
  }

  /** Like `open`, for a SQL database. Each request that changes it is one step. */
  openDatabase(namespace: string, isFunction: boolean): Database {
    return SqlBinding.make(async (body) => {
      if (++this.#operations % operationsPerTurn === 0) await new Promise<void>(this.#timeline.soon)
      const request = { namespace, kind: "query", body } as const
      const databases = this.databases
      if (databases === undefined) return OwnDatabase.unbound(namespace)
      if (!isFunction) return databases.send(request)
      if (this.isClosed) return new Promise(() => {})

      const statements: ReadonlyArray<SqlLink.Statement> = JSON.parse(Buffer.from(body).toString())
      const isRead = statements.every(([sql]) => /^\s*select\b/i.test(sql))
      const operation = { _tag: isRead ? "Get" : "Put", namespace, key: "", value: body } as const
      const fault = (isRead ? undefined : this.steps.take()) ?? this.#takeFault(operation)
      if (fault === undefined) return databases.send(request)
      if (fault.applied === true) await databases.send(request)
      throw new SqlError(fault.code ?? "unavailable", "the test has made the store fail")
    })
  }

  /** Creates the versions' databases, and applies their migrations. */
  async prepareDatabases(versions: ReadonlyArray<KvNames.Version & { readonly plans?: Plans }>): Promise<void> {
    if (!versions.some((version) => KvNames.databasesOf(version).length > 0)) return

    const { MemoryDatabases } = await import("./MemoryDatabases.ts")
    const run: Run = async (head, value) => {
      const operation = Commits.assemble(head, value, this.#timeline.now)
      return operation._tag === "Failure" ? operation : this.#apply(operation)
    }
    this.databases = new MemoryDatabases(run, this.#timeline.now)
    for (const version of versions) {
      for (const [binding, namespace] of KvNames.databasesOf(version)) {
        const plan = version.plans?.[binding]
        if (plan !== undefined) await this.databases.migrate(namespace, plan)
      }
    }
  }

  /** Applies a function's operation, unless the test makes it fail. */
  #attempt(operation: KvLink.Operation): Operations.Result {
    const fault = (changesData(operation) ? this.steps.take() : undefined) ?? this.#takeFault(operation)
    if (fault === undefined) return this.#apply(operation)
    if (fault.applied === true) this.#apply(operation)
    return KvLink.failure(fault.code ?? "unavailable", "the test has made the store fail")
  }

  #takeFault(head: KvLink.Operation): StoreFault | undefined {
    const { fault } = this
    if (fault === undefined) return undefined
    const { applied, code, cutOff, only = applied || code === "full" ? "writes" : undefined, times = Infinity } = fault
    if (times < 1 || only === (Operations.isRead(head) ? "writes" : "reads")) return undefined

    const isLocal = (head._tag === "Get" || head._tag === "List") && head.allowsStale === true
    const needsNoRoom = !Operations.isRead(head) && !changesData(head)
    if ((cutOff === true && isLocal) || (code === "full" && needsNoRoom)) return undefined
    return this.fault = { ...fault, times: times - 1 }
  }

  #apply(head: KvLink.Operation): Operations.Result {
    const table = this.#table
    const now = this.#timeline.now()
    if (head._tag === "List") return Listing.make(table, { now, step: KvLink.maxPageSize })(head)
    if (head._tag === "Get") {
      const result = Rows.toResult(table.get(Paths.of(head.namespace, head.key)), now)
      return result._tag === "Found" ? { ...result, value: new Uint8Array(result.value) } : result
    }

    const draft = new Draft(table, this.#sequence, Gate.initial, { ...conditions, now })
    const results = draft.submit({
      session: "test",
      pass: Gate.initial.pass,
      number: this.#sequence,
      attempt: 1,
      writes: [head]
    })
    const { rows, sequence } = draft.finish([])
    for (const row of rows) table.put(row)
    for (const { path } of rows) this.#waiters.wake(path)
    this.#sequence = sequence
    return results?.[0] ?? KvLink.failure("unavailable", "the store is closed")
  }
}
