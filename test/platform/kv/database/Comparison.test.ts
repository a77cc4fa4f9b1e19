import { expect, it } from "@effect/vitest"
import { DatabaseSync } from "node:sqlite"
import * as CopyState from "../../../../src/platform/kv/CopyState.ts"
import * as Comparison from "../../../../src/platform/kv/database/Comparison.ts"
import * as Rows from "../../../../src/platform/kv/database/Rows.ts"
import { Table } from "../../../../src/platform/kv/database/Table.ts"
import * as Paths from "../../../../src/platform/kv/Paths.ts"

const stateIn = (id: string, sequence: number, history: CopyState.History): CopyState.CopyState => ({
  copy: "a",
  promised: 1,
  proposed: [],
  layout: { term: 1, id, bases: [], active: [], absent: [], diverged: [] },
  sequence,
  history,
  isOpenSinceTerm: true
})

/** Merges a row that term 1 wrote after the position from which term 2 continued. */
const mergeLateRow = (hasAllOfTerm: boolean, other = CopyState.noHistory) => {
  const history = CopyState.historyOf(stateIn("1-x", 10, CopyState.noHistory), hasAllOfTerm)
  const row = Rows.make(Paths.of("shop", "order"), { writer: "1-x", sequence: 11 }, { value: Uint8Array.of(1) })
  const empty = new Table(new DatabaseSync(":memory:"))
  const sides = { term: "2-y", now: 0, other }
  return Comparison.merge(empty, stateIn("2-y", 20, history), { rows: [row], removed: [] }, sides).batch.rows
}

it("leaves out an unfilled copy's rows from a batch that was never acknowledged", () => {
  expect(mergeLateRow(true)).toEqual([])
})

it("takes such a row from a side that continued with it", () => {
  expect(mergeLateRow(true, CopyState.historyOf(stateIn("1-x", 11, CopyState.noHistory)))).toHaveLength(1)
})

it("takes such a row if its term may have acknowledged it", () => {
  expect(mergeLateRow(false)).toMatchObject([{ writer: "1-x", sequence: 11 }])
})
