/** Makes a database's binding, on top of anything that runs a list of statements as one transaction. */
import * as SqlLink from "../../contract/protocol/SqlLink.ts"
import type { Database, Result, Statement } from "./Database.ts"
import { fromSqlite, SqlError } from "./SqlError.ts"

/** Returns the outcome as JSON. Throws `SqlError`. */
export type Send = (body: Uint8Array, statements: ReadonlyArray<SqlLink.Statement>) => Promise<Uint8Array>

/** The property of a statement that has its text and parameters. */
const source = Symbol.for("shoal.statement")

const decoder = new TextDecoder()

const toBlob = (bytes: Uint8Array): SqlLink.Value => ({ blob: bytes.toBase64() })

const isByte = (value: unknown): boolean => typeof value === "number" && value >= 0 && value < 256

const toParameter = (value: unknown): SqlLink.Value => {
  if (value === null || typeof value === "string" || typeof value === "number") return value
  if (typeof value === "boolean") return Number(value)
  if (ArrayBuffer.isView(value)) return toBlob(new Uint8Array(value.buffer, value.byteOffset, value.byteLength))
  if (Array.isArray(value) && value.every(isByte)) return toBlob(Uint8Array.from(value))
  if (Object.prototype.toString.call(value) === "[object ArrayBuffer]") {
    return toBlob(new Uint8Array(value as ArrayBuffer))
  }
  // The value may be private, so only a missing one is quoted.
  const message = `Type '${typeof value}' not supported${value === undefined ? " for value 'undefined'" : ""}`
  throw new TypeError(`D1_TYPE_ERROR: ${message}`, { cause: new Error(message) })
}

const fromValue = (value: SqlLink.Value): unknown =>
  typeof value === "object" && value !== null ? Array.from(Uint8Array.fromBase64(value.blob)) : value

const toObject = (columns: ReadonlyArray<string>, row: ReadonlyArray<SqlLink.Value>): Record<string, unknown> =>
  Object.fromEntries(columns.map((name, at) => [name, fromValue(row[at] ?? null)]))

const toResult = <Row>(ran: SqlLink.Rows, duration: number): Result<Row> => ({
  success: true,
  meta: {
    changes: ran.changes,
    changed_db: ran.hasChanged,
    last_row_id: ran.lastRowId,
    duration,
    size_after: ran.bytes,
    rows_read: ran.rows.length,
    rows_written: ran.changes
  },
  results: ran.rows.map((row) => toObject(ran.columns, row) as Row)
})

/** Throws `SqlError` for a failure. */
export const valueOf = (reply: SqlLink.Done | SqlLink.Failure): Uint8Array => {
  if (reply._tag === "Failure") throw new SqlError(reply.reason, reply.message)
  return reply.value
}

/** Throws `SqlError` for an outcome with an error. */
export const decodeOutcome = <A>(value: Uint8Array): A => {
  const outcome: SqlLink.Outcome<A> = JSON.parse(decoder.decode(value))
  if ("error" in outcome) throw fromSqlite(outcome.error, outcome.code)
  return outcome.result
}

export const make = (send: Send): Database => {
  const run = async (statements: ReadonlyArray<SqlLink.Statement>) => {
    const body = Buffer.from(JSON.stringify(statements))
    if (body.length > SqlLink.maxRequestBytes) {
      throw new SqlError("too-large", `the request exceeds ${SqlLink.maxRequestBytes / 2 ** 20} MiB: split it`)
    }
    const began = performance.now()
    const results = decodeOutcome<readonly [SqlLink.Rows, ...ReadonlyArray<SqlLink.Rows>]>(await send(body, statements))
    return { results, duration: performance.now() - began }
  }

  const makeStatement = (statement: SqlLink.Statement): Statement => {
    const all = async <Row>(): Promise<Result<Row>> => {
      const { duration, results: [ran] } = await run([statement])
      return toResult(ran, duration)
    }
    const methods = {
      [source]: statement,
      all,
      run: all,
      bind: (...values: ReadonlyArray<unknown>) => makeStatement([statement[0], ...values.map(toParameter)]),
      first: async (column?: string): Promise<unknown> => {
        const { results: [{ columns, rows: [values] }] } = await run([statement])
        const row = values === undefined ? null : toObject(columns, values)
        if (row === null || column === undefined) return row
        if (Object.hasOwn(row, column)) return row[column]
        throw new Error(`D1_COLUMN_NOTFOUND: Column not found (${column})`, { cause: new Error("Column not found") })
      },
      raw: async (options?: { readonly columnNames?: boolean }): Promise<unknown> => {
        const { results: [{ columns, rows }] } = await run([statement])
        return [...options?.columnNames === true ? [columns] : [], ...rows.map((row) => row.map(fromValue))]
      }
    }
    return methods as Statement
  }

  const prepare = (sql: string): Statement => makeStatement([String(sql)])
  const batch = async <Row>(statements: ReadonlyArray<Statement>): Promise<Array<Result<Row>>> => {
    const sources = Array.from(statements, (each): SqlLink.Statement | undefined => Reflect.get(Object(each), source))
    if (!sources.every((each) => each !== undefined)) {
      throw new SqlError("invalid", "batch() takes the statements that prepare() returns, without running them")
    }
    if (sources.length === 0) throw new SqlError("invalid", "No SQL statements detected.")

    const { duration, results } = await run(sources)
    return results.map((ran) => toResult(ran, duration))
  }
  return {
    prepare,
    batch,
    exec: async (sql) => {
      const { duration, results: [{ count }] } = await run([[String(sql)]])
      return { count, duration }
    },
    withSession: () => ({ prepare, batch, getBookmark: () => null }),
    dump: () => Promise.reject(new SqlError("invalid", "dump() is not supported: use `shoal sql export`"))
  }
}
