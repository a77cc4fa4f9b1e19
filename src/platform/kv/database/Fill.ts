/** Makes an incomplete copy equal to the primary's. A later write applies at once. Any other change would destroy a row
 * that a damaged primary may merely have lost, so it waits until the totals prove it right. Invariants: K3. */
import type { Changes, Difference } from "../KvSchemas.ts"
import * as Comparison from "./Comparison.ts"
import type { Table } from "./Table.ts"

/** Defers the destructive changes, and returns the others. Call it in a transaction. */
export const admit = (table: Table, difference: Difference, step: number): Changes => {
  const changes = Comparison.mirror(table, difference, step)
  if (difference.ids === "") return changes
  for (const path of changes.removed) table.defer(path, undefined)
  const rows = changes.rows.filter((row) => {
    const isLater = row.sequence > (table.get(row.path)?.sequence ?? 0)
    if (!isLater) table.defer(row.path, row)
    return isLater
  })
  return { rows, removed: [] }
}

/** Defers every change. The primary's file has not been verified, so even a later write may rest on a row that it has
 * lost, like a counter that started again from zero. Call it in a transaction. */
export const patch = (table: Table, changes: Changes): void => {
  const { removed, rows } = Comparison.unseen(table, changes)
  for (const path of removed) table.defer(path, undefined)
  for (const row of rows) table.defer(row.path, row)
}
