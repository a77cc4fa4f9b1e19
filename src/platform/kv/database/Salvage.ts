/** Copies the intact rows of a damaged file into an empty table. The result must never count as complete. */
import type { DatabaseSync } from "node:sqlite"
import type { Row } from "../KvSchemas.ts"
import * as Rows from "./Rows.ts"
import type { Table } from "./Table.ts"

interface StoredPart {
  readonly blob: string
  readonly part: number
  readonly checksum: number
  readonly data: unknown
}

const maxSkip = 2 ** 40

/** Reads a table without its indexes. After a damaged page, it skips ahead in growing steps. */
function* scan<A>(database: DatabaseSync, table: string): Generator<A> {
  let after = 0
  for (let skip = 1; skip < maxSkip; skip *= 1.1) {
    try {
      const statement = database.prepare(`SELECT rowid, * FROM ${table} WHERE rowid > ? ORDER BY rowid`)
      for (const row of statement.iterate(after)) {
        if (Number(row["rowid"]) > after) skip = 1
        after = Math.max(after, Number(row["rowid"]))
        yield row as A
      }
      return
    } catch {
      after += Math.floor(skip)
    }
  }
}

/** Returns the highest sequence number. Call it in a transaction. */
export const copy = (from: DatabaseSync, to: Table): number => {
  // Lets SQLite read a file that is shorter than its header says.
  from.exec("PRAGMA writable_schema = ON")
  for (const { blob, checksum, data, part: index } of scan<StoredPart>(from, "parts")) {
    if (data instanceof Uint8Array && Rows.checksumOfPart({ blob, index, data }) === checksum) {
      to.putPart({ blob, index, data })
    }
  }
  let sequence = 0
  for (const row of scan<Row>(from, "rows")) {
    const blob = Rows.blobOf(row)
    if (!Rows.isIntact(row) || (blob !== undefined && !to.hasBlob(blob))) continue
    to.change({ rows: [row], removed: [] }, true)
    sequence = Math.max(sequence, row.sequence)
  }
  return sequence
}
