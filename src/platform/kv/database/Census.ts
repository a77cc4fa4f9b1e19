/** Adds up a table or its index of paths, far faster than reading each row. An outdated page of the index may have the
 * right number of entries, and even the right row IDs, so the paths are hashed too. */
import type { DatabaseSync, SQLInputValue, StatementSync } from "node:sqlite"

export interface Census {
  rows: number
  /** The sum of a hash of each path with its row ID. */
  entries: number
  /** Zero for the index, as is `checksum`. */
  blobs: number
  checksum: number
}

export const modulus = 2 ** 48
/** No text contains this byte. */
const separator = 0xff
const pageRows = 1000

const select = (
  key: string,
  columns: string
): string => `SELECT count(*) AS counted, max(key) AS last, count(blob) AS blobs, sum(checksum) AS checksum,
    CAST(group_concat(entry, x'ff') AS BLOB) AS entries
  FROM (SELECT ${key} AS key, rowid || path AS entry, ${columns} FROM rows WHERE key > ? ORDER BY key LIMIT ${pageRows})`

const queries = { table: select("rowid", "blob, checksum"), index: select("path", "NULL AS blob, 0 AS checksum") }

/** Uses FNV-1a. A call from SQLite for each row would take five times as long. */
const sumHashes = (bytes: Uint8Array): number => {
  let sum = 0
  let hash = 0
  for (let at = 0; at <= bytes.length; at++) {
    const byte = at < bytes.length ? bytes[at] ?? 0 : separator
    if (byte === separator) sum = (sum + hash) | 0
    hash = byte === separator ? 0 : Math.imul(hash ^ byte, 0x01000193)
  }
  return sum
}

/** Stops beyond `maxRows`, because a damaged tree could lead in a circle. */
export const take = (database: DatabaseSync, tree: "table" | "index", maxRows: number): Census => {
  const statement = database.prepare(queries[tree])
  const census: Census = { rows: 0, entries: 0, blobs: 0, checksum: 0 }
  let after: SQLInputValue = tree === "table" ? 0 : ""
  while (census.rows <= maxRows) {
    const page: ReturnType<StatementSync["get"]> = statement.get(after)
    if (!(page?.["entries"] instanceof Uint8Array)) break

    census.rows += Number(page["counted"])
    census.entries = (census.entries + sumHashes(page["entries"])) | 0
    census.blobs += Number(page["blobs"])
    census.checksum = (census.checksum + Number(page["checksum"])) % modulus
    after = page["last"] ?? null
  }
  return census
}
