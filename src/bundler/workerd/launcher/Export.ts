/** Writes a SQLite database as SQL, in the form of `wrangler d1 export`. It reads one moment, and blocks no writer. */
import type { DatabaseSync } from "node:sqlite"
import { endOfExport, startOfExport } from "../../../contract/protocol/WorkerdLink.ts"
import * as Script from "../../../sdk/sql/Script.ts"
import * as Rows from "./Rows.ts"
import * as Staging from "./Staging.ts"

const chunkLength = 65_536

/** Apps and full-text indexes refer to rows by their rowid, even where no column holds it. */
const hasHiddenRowid = (database: DatabaseSync, table: string): boolean =>
  database.prepare(
    `SELECT 1 FROM pragma_table_list(:table) WHERE NOT wr
    AND NOT EXISTS (SELECT 1 FROM pragma_table_xinfo(:table) WHERE lower(name) = '_rowid_')
    AND (EXISTS (SELECT 1 FROM pragma_index_list(:table) WHERE origin = 'pk')
      OR NOT EXISTS (SELECT 1 FROM pragma_table_info(:table) WHERE pk))`
  ).get({ table }) !== undefined

function* insertsOf(database: DatabaseSync, table: string): Generator<string> {
  const columns = [...hasHiddenRowid(database, table) ? ["_rowid_"] : [], ...Rows.columnsOf(database, table)]
  const start = `INSERT INTO ${Script.quoteName(table)} (${columns.map(Script.quoteName).join()}) VALUES(`
  for (const row of Rows.literalsOf(database, table, columns)) yield `${start}${row})`
}

const isTable = (type: string): string =>
  `type = 'table' AND name IN (SELECT name FROM pragma_table_list WHERE type = '${type}')`

function* statementsOf(database: DatabaseSync): Generator<string> {
  const select = (column: "name" | "sql", condition: string): ReadonlyArray<string> =>
    database.prepare(`SELECT * FROM sqlite_schema WHERE ${condition} ORDER BY rowid`).all().map((row) =>
      String(row[column])
    )
  // A definition may end with a line comment.
  const definitions = (condition: string): ReadonlyArray<string> =>
    select("sql", `${Script.isOwn} AND ${condition}`).map((sql) => /--.*$/.test(sql) ? `${sql}\n` : sql)

  yield "PRAGMA defer_foreign_keys=TRUE"
  yield* definitions(`type = 'table' AND NOT (${isTable("shadow")})`)
  // SQLite goes by names, so it also takes the user's `docs_content` for an internal table of the index `docs`.
  yield* definitions(isTable("shadow")).map((sql) => sql.replace("CREATE TABLE", "$& IF NOT EXISTS"))
  for (const table of select("name", `${Script.isOwn} AND ${isTable("table")}`)) yield* insertsOf(database, table)

  // SQLite has created and filled these by now. Copying them also keeps a full-text index that stores no content.
  const hasSequences = select("name", "sql LIKE '%AUTOINCREMENT%'").length > 0
  for (const table of select("name", `${isTable("shadow")} OR (name = 'sqlite_sequence' AND ${hasSequences})`)) {
    yield `DELETE FROM ${Script.quoteName(table)}`
    yield* insertsOf(database, table)
  }

  // Triggers must not fire for the rows above.
  yield* definitions("type != 'table'")
}

export function* run(file: string): Generator<string> {
  const database = Staging.openFile(file, { readOnly: true })
  try {
    database.exec("BEGIN")
    let chunk = `${startOfExport}\n`
    for (const statement of statementsOf(database)) {
      chunk += `${statement};\n`
      if (chunk.length < chunkLength) continue
      yield chunk
      chunk = ""
    }
    yield `${chunk}${endOfExport}\n`
  } finally {
    database.close()
  }
}
