/** Counts the rows that SQLite touches and the transactions that it syncs, so that a simulated disk can charge for them. */
import type { DatabaseSync, SQLInputValue, StatementSync } from "node:sqlite"

export interface Work {
  rows: number
  syncs: number
  /** The rows among them that were only read to verify them. */
  scrubbed: number
}

/** This statement returns one row, but reads all of them. */
const readsAll = /integrity_check\(1\)/

export const meter = (database: DatabaseSync, work: Work): DatabaseSync => {
  let isDirty = false

  const prepare = (sql: string) => {
    const statement = database.prepare(sql)
    const count = readsAll.test(sql) ? database.prepare("SELECT count(*) AS n FROM rows") : undefined
    const charge = (rows: number) => work.rows += Math.max(1, rows, Number(count?.get()?.["n"] ?? 0))
    return {
      setReturnArrays: (isEnabled: boolean) => statement.setReturnArrays(isEnabled),
      get: (...values: Array<SQLInputValue>) => {
        const row = statement.get(...values)
        charge(Number(row?.["counted"] ?? 1))
        return row
      },
      all: (...values: Array<SQLInputValue>) => {
        const rows = statement.all(...values)
        charge(rows.length)
        return rows
      },
      *iterate(...values: Array<SQLInputValue>) {
        for (const row of statement.iterate(...values)) {
          charge(1)
          if (sql.includes("isIndexed")) work.scrubbed++
          yield row
        }
      },
      run: (...values: Array<SQLInputValue>) => {
        const result = statement.run(...values)
        if (sql === "BEGIN") isDirty = false
        else if (sql === "COMMIT") work.syncs += Number(isDirty)
        else {
          isDirty ||= result.changes > 0
          charge(Number(result.changes))
        }
        return result
      }
    } as StatementSync
  }

  return {
    prepare,
    get isTransaction() {
      return database.isTransaction
    },
    exec: (sql: string) => database.exec(sql)
  } as DatabaseSync
}
