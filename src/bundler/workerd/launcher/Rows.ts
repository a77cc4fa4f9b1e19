/** Reads and compares the rows of a SQLite database, without holding them in memory. */
import { isAscii, isUtf8 } from "node:buffer"
import { hash } from "node:crypto"
import type { DatabaseSync } from "node:sqlite"
import * as Script from "../../../sdk/sql/Script.ts"

export interface Fingerprint {
  readonly table: string
  readonly columns: ReadonlyArray<string>
  readonly digest: bigint
}

export const namesOf = (database: DatabaseSync, sql: string, ...values: ReadonlyArray<string>): ReadonlyArray<string> =>
  database.prepare(sql).all(...values).map((row) => String(row["name"]))

/** SQLite takes the user's `docs_content` for part of the index `docs`. Its own table has columns such as `c0`. */
const isExternalContent = `type = 'shadow' AND name LIKE '%content'
  AND NOT EXISTS (SELECT 1 FROM pragma_table_info(list.name) WHERE name GLOB 'c[0-9]*')`

/** Leaves out the tables behind a virtual one, whose layout can change while its rows do not. */
export const tablesOf = (database: DatabaseSync): ReadonlyArray<string> =>
  namesOf(
    database,
    `SELECT name FROM pragma_table_list AS list
    WHERE (type IN ('table', 'virtual') OR ${isExternalContent}) AND ${Script.isOwn}`
  )

/** Leaves out generated columns. */
export const columnsOf = (database: DatabaseSync, table: string): ReadonlyArray<string> =>
  namesOf(database, "SELECT name FROM pragma_table_info(?)", table)

/** SQLite stores any bytes as text, such as half of a surrogate pair. Decoding would replace them. */
const decode = (row: Buffer): string =>
  isUtf8(row) ? row.toString() : row.toString("latin1").replace(/(?:'[^']*')+/g, (literal) => {
    const bytes = Buffer.from(literal.slice(1, -1).replaceAll("''", "'"), "latin1")
    return isAscii(bytes) ? literal : `CAST(X'${bytes.toString("hex")}' AS TEXT)`
  })

/** Yields each row as a list of SQL literals. */
export function* literalsOf(database: DatabaseSync, table: string, columns: ReadonlyArray<string>): Generator<string> {
  // `quote` ends a text at a NUL, and editors change carriage returns.
  const literals = columns.map(Script.quoteName).map((column) =>
    `CASE WHEN typeof(${column}) = 'text' AND (instr(${column}, char(0)) OR instr(${column}, char(13))) ` +
    `THEN 'CAST(' || quote(CAST(${column} AS BLOB)) || ' AS TEXT)' ELSE quote(${column}) END`
  )
  const select = database.prepare(
    `SELECT CAST(concat_ws(',', ${literals.join()}) AS BLOB) AS row FROM ${Script.quoteName(table)}`
  )
  for (const { row } of select.iterate()) yield decode(Buffer.from(row as Uint8Array))
}

/** A sum does not depend on the order of the rows. It is zero for an empty table. */
const digestOf = (database: DatabaseSync, table: string, columns: ReadonlyArray<string>): bigint =>
  literalsOf(database, table, columns).reduce((sum, row) => sum + BigInt(`0x${hash("sha256", row)}`), 0n)

/** Describes each table that has rows. */
export const fingerprint = (database: DatabaseSync): ReadonlyArray<Fingerprint> =>
  tablesOf(database).flatMap((table) => {
    const columns = columnsOf(database, table)
    const digest = digestOf(database, table, columns)
    return digest === 0n ? [] : [{ table, columns, digest }]
  })

/** Names the tables whose rows differ. A new column is not a difference. */
export const findChanged = (database: DatabaseSync, before: ReadonlyArray<Fingerprint>): ReadonlyArray<string> =>
  before.filter(({ columns, digest, table }) =>
    !new Set(columns).isSubsetOf(new Set(columnsOf(database, table))) || digestOf(database, table, columns) !== digest
  ).map(({ table }) => table)
