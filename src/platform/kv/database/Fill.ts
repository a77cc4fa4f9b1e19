/** Makes an incomplete copy equal to the primary's. A later write applies at once. Any other change would destroy a row
 * that a damaged primary may merely have lost, so it waits until the totals prove it right.
 *
 * Invariants: K3 (an incomplete or damaged copy has no history, and so deletes nothing). */
import type { Changes, Difference } from "../KvSchemas.ts"
import * as Comparison from "./Comparison.ts"
import type { Table } from "./Table.ts"

const deferDestructive = (table: Table, changes: Changes): Changes => {
  for (const path of changes.removed) table.defer(path, undefined)
  const rows = changes.rows.filter((row) => {
    const isLater = row.sequence > (table.get(row.path)?.sequence ?? 0)
    if (!isLater) table.defer(row.path, row)
    return isLater
  })
  return { rows, removed: [] }
}

/** Defers the destructive changes, and returns the others. Call it in a transaction. */
export const admit = (table: Table, difference: Difference, step: number): Changes => {
  const changes = Comparison.mirror(table, difference, step)
  return difference.ids === "" ? changes : deferDestructive(table, changes)
}

/** Does the same for rows from a backlog. Unless the primary's file has been checked, it defers everything: even a later
 * write may rest on a row that the file has lost, like a counter that started again from zero. */
export const patch = (table: Table, changes: Changes, isChecked: boolean): Changes => {
  const unseen = Comparison.unseen(table, changes)
  if (isChecked) return deferDestructive(table, unseen)

  for (const row of unseen.rows) table.defer(row.path, row)
  return deferDestructive(table, { rows: [], removed: unseen.removed })
}
