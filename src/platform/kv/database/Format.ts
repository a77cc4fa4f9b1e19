/** The tables and indexes in a copy's file. */
import type { DatabaseSync } from "node:sqlite"
import * as ChangeLog from "./ChangeLog.ts"

export const format = 1
export const header = "path, writer, sequence, expiresAt, size, blob, digest, checksum, metadata"
export const columns = `${header}, value`

/** Names the values of `header` or `columns`. */
export const toRow = (found: unknown): object => {
  const [path, writer, sequence, expiresAt, size, blob, digest, checksum, metadata, value] = found as Array<unknown>
  return value === undefined
    ? { path, writer, sequence, expiresAt, size, blob, digest, checksum, metadata }
    : { path, writer, sequence, expiresAt, size, blob, digest, checksum, metadata, value }
}

export const schema = `
  CREATE TABLE records (name TEXT PRIMARY KEY, checksum INTEGER, json TEXT);
  CREATE TABLE rows (
    path TEXT NOT NULL UNIQUE, writer TEXT, sequence INTEGER, expiresAt REAL, size INTEGER, blob TEXT,
    digest INTEGER, checksum INTEGER, metadata TEXT, value BLOB
  );
  CREATE INDEX expiring ON rows (expiresAt) WHERE expiresAt IS NOT NULL;
  CREATE INDEX tombstones ON rows (sequence) WHERE size IS NULL;
  CREATE INDEX large ON rows (blob) WHERE blob IS NOT NULL;
  CREATE TABLE parts (blob TEXT, part INTEGER, checksum INTEGER, data BLOB, PRIMARY KEY (blob, part));
  CREATE TABLE deferred (path TEXT PRIMARY KEY, delta INTEGER, row BLOB);
  CREATE TABLE preserved (scan TEXT, ${columns.replace("path", "path TEXT")}, PRIMARY KEY (scan, path));
  PRAGMA user_version = ${format};`

/** A copy works without these, so they are no part of the format. They are added to a file that lacks them. */
export const additions = {
  changes: ChangeLog.schema,
  live: "CREATE INDEX live ON rows (path) WHERE size IS NOT NULL"
}

/** The column and the condition of each index on `rows`. */
const indexes = {
  sqlite_autoindex_rows_1: ["path", "true"],
  expiring: ["expiresAt", "expiresAt IS NOT NULL"],
  tombstones: ["sequence", "size IS NULL"],
  large: ["blob", "blob IS NOT NULL"],
  live: ["path", "size IS NOT NULL"]
}

/** An expression that is true if each index leads to the current row of `rows`. */
export const isIndexed = (hasLiveIndex: boolean): string =>
  Object.entries(indexes).filter(([name]) => hasLiveIndex || name !== "live").map((
    [name, [column, condition]]
  ) => `CASE WHEN ${condition} THEN EXISTS (SELECT 1 FROM rows AS entry INDEXED BY ${name}
      WHERE ${condition} AND entry.${column} = rows.${column} AND entry.rowid = rows.rowid) ELSE true END`).join(
    " AND "
  )

/** Whether a file has the format number, the tables and the indexes that it was created with. */
export const hasSchema = (database: DatabaseSync): boolean => {
  const stored = database.prepare("SELECT sql FROM sqlite_schema").all().map(({ sql }) => sql)
  const expected = schema.match(/CREATE[^;]+/g) ?? []
  const version = database.prepare("PRAGMA user_version").get()?.["user_version"]
  return version === format && expected.every((sql) => stored.includes(sql))
}
