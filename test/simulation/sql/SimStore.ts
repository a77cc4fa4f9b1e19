/** One namespace in memory. The store's own `Draft` decides each commit, including its limit. */
import assert from "node:assert"
import * as KvLink from "../../../src/contract/protocol/KvLink.ts"
import { Draft } from "../../../src/platform/kv/database/Draft.ts"
import * as Rows from "../../../src/platform/kv/database/Rows.ts"
import { adjust, noTotals } from "../../../src/platform/kv/database/Table.ts"
import { Tally } from "../../../src/platform/kv/database/Tally.ts"
import * as Gate from "../../../src/platform/kv/engine/Gate.ts"
import type { Row } from "../../../src/platform/kv/KvSchemas.ts"
import * as Paths from "../../../src/platform/kv/Paths.ts"
import * as Patch from "../../../src/runtime/executor/sql/Patch.ts"
import type { Entry } from "../../../src/sdk/kv/BulkJson.ts"
import * as Format from "../../../src/sdk/sql/Format.ts"

export const namespace = "sql.test"
/** Small, so that listings have several pages. */
const pageSize = 7

export class SimStore {
  /** The requests that commits have applied, in order. */
  readonly applied: Array<string> = []
  /** Those whose receipt only records an error. */
  readonly refused = new Set<string>()
  totals = noTotals
  readonly usage = new Tally()
  readonly #rows = new Map<string, Row>()
  readonly #values = new Map<string, Buffer>()
  #sequence = 0

  get(path: string): Row | undefined {
    return this.#rows.get(path)
  }

  get head(): Format.Head {
    return JSON.parse(this.#values.get(Format.keys.head)?.toString() ?? JSON.stringify(Format.empty))
  }

  snapshot(): ReadonlyArray<Entry> {
    return Array.from(this.#values, ([key, value]) => ({ key, value }))
  }

  setLimit(bytes: number): void {
    this.run({ _tag: "Put", namespace: Paths.limits, key: namespace, value: new Uint8Array(), metadata: `${bytes}` })
  }

  run(operation: KvLink.Operation): KvLink.Result {
    if (operation._tag === "Get") return Rows.toResult(this.get(Paths.of(namespace, operation.key)), 0)
    if (operation._tag === "List") {
      const { after = "", prefix } = operation
      const keys = [...this.#values.keys()].filter((key) => key.startsWith(prefix) && key > after).sort()
      const next = keys.length > pageSize ? keys[pageSize - 1] : undefined
      return { _tag: "Page", keys: keys.slice(0, pageSize).map((key) => ({ key })), next }
    }

    const conditions = { term: "sim", now: 0, maxBytes: KvLink.defaultStoreBytes, fullNode: undefined, blobs: [] }
    const draft = new Draft(this, this.#sequence, Gate.initial, conditions)
    const submission = { session: "sim", pass: Gate.initial.pass, number: this.#sequence, attempt: 1 }
    const [result] = draft.submit({ ...submission, writes: [operation] }) ?? assert.fail()
    const { rows, sequence } = draft.finish([])
    this.#sequence = sequence
    for (const row of rows) this.#put(row)
    if (result?._tag === "Written" && operation._tag === "Commit") this.#note(operation.writes)
    return result ?? assert.fail()
  }

  #put(row: Row): void {
    const old = this.#rows.get(row.path)
    if (old !== undefined) this.usage.count(old, -1)
    this.usage.count(row, 1)
    this.totals = adjust(old === undefined ? this.totals : adjust(this.totals, old, -1), row, 1)
    this.#rows.set(row.path, row)
  }

  #note(writes: ReadonlyArray<KvLink.Change>): void {
    for (const write of writes) {
      if (write._tag === "Put") this.#values.set(write.key, Buffer.from(write.value))
      else this.#values.delete(write.key)
    }
    const entry = writes.find(({ _tag, key }) => _tag === "Put" && key.startsWith("log/"))
    if (entry === undefined) return

    const last = Patch.decode(this.#values.get(entry.key) ?? assert.fail())
    const { id, parts } = last.commit ?? assert.fail()
    const earlier = Array.from({ length: parts }, (_, at) => {
      const part = this.#values.get(Format.keys.part(Format.seqOf(entry.key), id, at))
      return part === undefined ? [] : Patch.decode(part).receipts
    })
    for (const [request, outcome] of [...earlier.flat(), ...last.receipts]) {
      this.applied.push(request)
      if (outcome?.startsWith(`{"error"`) === true) this.refused.add(request)
    }
  }
}
