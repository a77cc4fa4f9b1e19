/** Copies the readable jobs of a damaged database into a new one. All calls block, so only the database thread may use
 * this module. */
import type { DatabaseSync } from "node:sqlite"
import type { JobRecord } from "../store/JobRecord.ts"
import * as SqliteTable from "./SqliteTable.ts"

/** A scan stops at the first damaged page, so the rows are listed in several independent ways. */
const scans = [
  "SELECT seq FROM jobs NOT INDEXED ORDER BY seq",
  "SELECT seq FROM jobs NOT INDEXED ORDER BY seq DESC",
  "SELECT seq FROM jobs INDEXED BY jobs_by_state ORDER BY queue"
]

const orUndefined = <A>(read: () => A): A | undefined => {
  try {
    return read()
  } catch (cause) {
    if (SqliteTable.isDamage(cause)) return undefined
    throw cause
  }
}

/** If no other node has a copy of a job whose element is unreadable, the job is kept as a dead letter. */
const withoutRequest = (record: JobRecord): JobRecord | undefined =>
  record.holders.length > 1
    ? undefined
    : { ...record, state: "dead", error: "the request was lost because the job database was damaged", element: "null" }

/** Returns the number of intact jobs. */
export const copy = (from: DatabaseSync, to: SqliteTable.SqliteTable): number => {
  const rows = new Set<number>()
  for (const scan of scans) {
    orUndefined(() => {
      for (const { seq } of from.prepare(scan).iterate()) rows.add(Number(seq))
    })
  }
  if (rows.size === 0) return 0
  const read = SqliteTable.makeRowReader(from)
  let kept = 0
  to.transact(() => {
    for (const seq of Float64Array.from(rows).sort()) {
      const record = orUndefined(() => read.record(seq))
      const element = orUndefined(() => read.element(seq))
      const isWhole = record !== undefined && (element !== undefined || record.state === "succeeded")
      const salvaged = isWhole ? { ...record, element } : record && withoutRequest(record)
      if (salvaged !== undefined) to.put(salvaged)
      if (isWhole) kept++
    }
  })
  return kept
}
