/** The SQLite tables of a copy. Every read verifies its checksum, and the totals reveal rows that have vanished. */
import type { DatabaseSync, SQLInputValue, StatementSync } from "node:sqlite"
import { deserialize, serialize } from "node:v8"
import { crc32 } from "node:zlib"
import * as SqliteError from "../../../os/SqliteError.ts"
import type { Blob, Changes, Part, Row, Totals, Usage } from "../KvSchemas.ts"
import * as Paths from "../Paths.ts"
import * as Census from "./Census.ts"
import * as ChangeLog from "./ChangeLog.ts"
import { additions, columns, format, header, isIndexed, schema, toRow } from "./Format.ts"
import { Gap } from "./Gap.ts"
import * as Rows from "./Rows.ts"
import { Tally } from "./Tally.ts"

const { modulus } = Census
/** The approximate size of the longest path in an index. */
const maxEntryBytes = 600
/** Verifying a row takes about as long as verifying this many bytes of a value. */
const scrubRowBytes = 512

const upsert = `INSERT INTO rows (${columns}) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, coalesce(?, x''))
  ON CONFLICT DO UPDATE SET ${columns.split(", ").slice(1).map((name) => `${name} = excluded.${name}`).join()}`
/** SQLite rewrites the index entries of every column that a statement sets, even to the same value. */
const update = `UPDATE rows SET writer = ?, sequence = ?, digest = ?, checksum = ?, metadata = ?,
  value = coalesce(?, x'') WHERE path = ?`
const upsertRecord = `INSERT INTO records VALUES (?, ?, ?)
  ON CONFLICT DO UPDATE SET checksum = excluded.checksum, json = excluded.json`
const selectRow = `SELECT ${columns} FROM rows WHERE path = ?`
const selectHeader = `SELECT ${header} FROM rows WHERE path = ?`
const countBetween = "SELECT count(*) FROM rows INDEXED BY sqlite_autoindex_rows_1 WHERE path BETWEEN ? AND ?"
const selectAround = (column: string, where = "WHERE"): ReadonlyArray<string> => [
  `SELECT ${header} FROM rows ${where} ${column} < :value ORDER BY ${column} DESC LIMIT 2`,
  `SELECT ${header} FROM rows ${where} ${column} >= :value ORDER BY ${column} LIMIT 2`
]
/** SQLite takes this condition from the index, so a damaged row that looks deleted is still read and verified. */
const whereLive = "INDEXED BY live WHERE size IS NOT NULL AND"
const neighbors = { path: selectAround("path"), live: selectAround("path", whereLive), blob: selectAround("blob") }
/** No text contains the byte FF, so it sorts after every path with a given prefix. */
const beyond = "CAST(x'ff' AS TEXT)"
const range = `path >= max(:prefix, :after) AND path < :prefix || ${beyond} AND path != :after`

const rangeBelow = `path >= :prefix AND path < min(:prefix || ${beyond}, coalesce(nullif(:after, ''), ${beyond}))`

export interface Identified {
  readonly path: string
  readonly id: string
}

interface Cursor {
  readonly prefix: string
  readonly after: string
  readonly sequence: number
}

/** Without `hasUsage`, the records of usage are missing or out of date. */
interface StoredTotals extends Totals {
  readonly hasUsage?: boolean
}

/** How far a pass over all rows has come. Writes keep `totals` equal to the rows up to `after`. */
interface Scrubbed {
  readonly after: string
  readonly totals: Totals
}

export const noTotals: Totals = { rows: 0, tombstones: 0, bytes: 0, checksum: 0 }

export const adjust = (totals: Totals, row: Rows.Header, sign: 1 | -1): Totals => ({
  rows: totals.rows + sign,
  tombstones: totals.tombstones + (row.size === null ? sign : 0),
  bytes: totals.bytes + sign * Rows.bytesOf(row),
  checksum: (totals.checksum + sign * row.checksum + modulus) % modulus
})

/** A damaged page can show an intact entry in the place of another. */
const verifyOrder = (rows: ReadonlyArray<Partial<Rows.Header>>, index: keyof typeof neighbors): void => {
  const keys = rows.map((row) => row[index === "blob" ? index : "path"] ?? "")
  const isSorted = keys.every((key, i) => Paths.compare(key, keys[i - 1] ?? key) >= 0)
  if (!isSorted || new Set(rows.map(({ path }) => path)).size < rows.length) {
    throw new Rows.Damage("an index is out of order")
  }
}

export class Table {
  totals: Totals
  readonly usage: Tally = new Tally()
  /** The open transaction's changes to `usage`. */
  #pending = new Tally()
  /** Whether the file has a record of each namespace's usage. */
  #hasUsage: boolean
  #scrubbed: Scrubbed | undefined
  hasLiveIndex = false
  readonly #database: DatabaseSync
  readonly #statements = new Map<string, StatementSync>()

  constructor(database: DatabaseSync) {
    this.#database = database
    const found = this.#number("PRAGMA user_version")
    if (found === 0) database.exec(`BEGIN; ${schema} COMMIT`)
    else if (found !== format) throw new Error(`it has format ${found}, so a newer release of Shoal wrote it`)

    const { hasUsage = false, ...totals }: StoredTotals = this.record<StoredTotals>("totals") ?? noTotals
    this.totals = totals
    this.#hasUsage = hasUsage
  }

  /** Returns false if the disk has no room for it. The next start tries again. */
  #add(name: keyof typeof additions, hasRoom = true): boolean {
    const [stored] = this.#all<{ sql: string }>("SELECT sql FROM sqlite_schema WHERE name = ?", name)
    if (stored !== undefined && stored.sql !== additions[name]) throw new Rows.Damage("its schema has changed")
    if (stored !== undefined || !hasRoom) return stored !== undefined

    try {
      this.#database.exec(additions[name])
      return true
    } catch (cause) {
      // SQLite sorts a new index in a temporary file, which may be on another disk.
      if (SqliteError.isDiskFault(cause) && !SqliteError.is(cause, "corrupt")) return false
      throw cause
    }
  }

  /** Keeps tombstones out of the way of listings. */
  indexLiveRows(room: number): void {
    // The index passes through the write-ahead log, and so needs its size twice.
    const mostBytes = Math.min(this.totals.bytes, this.totals.rows * maxEntryBytes)
    this.hasLiveIndex = this.#add("live", room >= 2 * mostBytes)
  }

  openLog(maxBytes: number): ChangeLog.ChangeLog | undefined {
    return this.#add("changes") ? new ChangeLog.ChangeLog(this.#database, maxBytes) : undefined
  }

  #prepare(sql: string, returnsArrays = false): StatementSync {
    const known = this.#statements.get(sql)
    if (known !== undefined) return known
    const statement = this.#database.prepare(sql)
    // The objects that Node.js builds are slow to create and to read.
    if (returnsArrays) statement.setReturnArrays(true)
    this.#statements.set(sql, statement)
    return statement
  }

  #all<A>(sql: string, ...values: ReadonlyArray<SQLInputValue>): Array<A> {
    return this.#prepare(sql).all(...values) as Array<A>
  }

  #number(sql: string, ...values: ReadonlyArray<SQLInputValue>): number {
    return Number(Object.values(this.#prepare(sql).get(...values) ?? {})[0] ?? 0)
  }

  #find<A extends Rows.Header>(sql: string, path: string): A | undefined {
    const found: unknown = this.#prepare(sql, true).get(path)
    if (found === undefined) return undefined

    const row = toRow(found) as A
    if (row.path !== path) throw new Rows.Damage("an index leads to the wrong row")
    return Rows.verify(row)
  }

  /** Reads and verifies the rows of a query that selects `header`. */
  #headers(sql: string, parameters: Record<string, SQLInputValue>): Array<Rows.Header> {
    return this.#prepare(sql, true).all(parameters).map((found) => Rows.verify(toRow(found) as Rows.Header))
  }

  /** Returns once the changes are synced. */
  transact(change: () => void): void {
    const before = this.totals
    const scrubbed = this.#scrubbed
    this.#pending = new Tally()
    this.#prepare("BEGIN").run()
    try {
      change()
      const hasChanged = this.totals !== before
      if (hasChanged) this.#saveTotals()
      this.#prepare("COMMIT").run()
      this.#hasUsage ||= hasChanged
      for (const each of this.#pending.list()) this.usage.add(each)
    } catch (cause) {
      this.totals = before
      this.#scrubbed = scrubbed
      // Some errors end the transaction themselves.
      if (this.#database.isTransaction) this.#database.exec("ROLLBACK")
      throw cause
    }
  }

  #saveTotals(): void {
    if (!this.#hasUsage) {
      this.#prepare("DELETE FROM records WHERE name GLOB 'usage *'").run()
      for (const usage of this.usage.list()) this.setRecord(`usage ${usage.namespace}`, usage)
    }

    for (const change of this.#pending.list()) {
      const name = `usage ${change.namespace}`
      const usage = this.usage.plus(change)
      if (usage === undefined) this.#prepare("DELETE FROM records WHERE name = ?").run(name)
      else this.setRecord(name, usage)
    }
    this.setRecord("totals", { ...this.totals, hasUsage: true } satisfies StoredTotals)
  }

  #count(row: Rows.Header, sign: 1 | -1): void {
    this.totals = adjust(this.totals, row, sign)
    this.#pending.count(row, sign)

    const scrubbed = this.#scrubbed
    if (scrubbed === undefined || Paths.compare(row.path, scrubbed.after) > 0) return
    this.#scrubbed = { ...scrubbed, totals: adjust(scrubbed.totals, row, sign) }
  }

  record<A>(name: string): A | undefined {
    const [found] = this.#all<{ checksum: number; json: string }>("SELECT * FROM records WHERE name = ?", name)
    if (found === undefined) return undefined
    if (crc32(`${name} ${found.json}`) !== found.checksum) {
      throw new Rows.Damage("a record does not match its checksum")
    }
    return JSON.parse(found.json) as A
  }

  setRecord(name: string, value: unknown): void {
    const json = JSON.stringify(value)
    this.#prepare(upsertRecord).run(name, crc32(`${name} ${json}`), json)
  }

  get(path: string): Row | undefined {
    const row = this.#find<Row>(selectRow, path)
    if (row === undefined) this.#verifyGap(path)
    return row
  }

  /** Returns a `get` that remembers the last gap it has verified. It is valid until the next change. */
  makeReader(): Table["get"] {
    let gap: Gap | undefined
    return (path) => {
      if (gap?.take(path) === true) return undefined

      const row = this.#find<Row>(selectRow, path)
      if (row === undefined) gap = this.#verifyGap(path)
      return row
    }
  }

  /** A search that a damaged index entry has misled ends beside that entry. */
  #verifyGap(value: string, index: keyof typeof neighbors = "path"): Gap {
    const [before = [], after = []] = neighbors[index].map((sql) => this.#headers(sql, { value }))
    verifyOrder([...before.reverse(), ...after], index)
    return new Gap(value, after[0]?.path)
  }

  /** Verifies that the rows which were inserted into a gap are adjacent. Only the first one's search was verified, and a
   * damaged entry could have misled a later one. */
  #verifyInserted(gap: Gap | undefined): void {
    if (gap === undefined || gap.count === 1) return
    const found = this.#number(countBetween, gap.first, gap.last)
    if (found !== gap.count) throw new Rows.Damage("an index is out of order")
  }

  /** Returns the blobs of the rows that were replaced. A fill need not verify its misses, because it ends by comparing
   * the totals. */
  change({ removed, rows }: Changes, isFill = false): ReadonlyArray<string> {
    const released: Array<string> = []
    const release = (path: string): Rows.Header | undefined => {
      const old = this.#find(selectHeader, path)
      if (isFill) this.#prepare("DELETE FROM deferred WHERE path = ?").run(path)
      if (old !== undefined) {
        this.#count(old, -1)
        if (old.blob !== null) released.push(old.blob)
      }
      return old
    }
    for (const path of removed) {
      if (release(path) === undefined && !isFill) this.#verifyGap(path)
      this.#prepare("DELETE FROM rows WHERE path = ?").run(path)
    }

    let gap: Gap | undefined
    for (const row of rows) {
      let old: Rows.Header | undefined
      if (gap?.take(row.path) !== true) {
        this.#verifyInserted(gap)
        old = release(row.path)
        gap = old === undefined && !isFill ? this.#verifyGap(row.path) : undefined
      }
      this.#write(row, old)
    }
    this.#verifyInserted(gap)
    return released
  }

  #write(row: Row, old: Rows.Header | undefined): void {
    const { blob, checksum, digest, expiresAt, metadata, path, sequence, size, value, writer } = row
    const keepsIndexes = old?.size === size && old.expiresAt === expiresAt && old.blob === blob
    if (keepsIndexes) this.#prepare(update).run(writer, sequence, digest, checksum, metadata, value, path)
    else this.#prepare(upsert).run(path, writer, sequence, expiresAt, size, blob, digest, checksum, metadata, value)
    this.#count(row, 1)
  }

  /** Records that a fill would replace or remove a row. Any change to that row cancels this. */
  defer(path: string, row: Row | undefined): void {
    const delta = (row?.checksum ?? 0) - (this.#find(selectHeader, path)?.checksum ?? 0)
    this.#prepare("REPLACE INTO deferred VALUES (?, ?, ?)").run(path, delta, row === undefined ? null : serialize(row))
  }

  /** The total checksum once all deferred changes have been applied. */
  deferredChecksum(): number {
    return (this.totals.checksum + this.#number(`SELECT sum(delta) % ${modulus} FROM deferred`) + modulus) % modulus
  }

  deferred(limit: number): Changes {
    let bytes = 0
    const fitting = this.#all<{ size: number | null }>("SELECT length(row) AS size FROM deferred LIMIT ?", limit)
      .filter(({ size }, index) => (bytes += size ?? 0) <= Paths.pageBytes || index === 0)
    const found = this.#all<{ path: string; row: Uint8Array | null }>("SELECT * FROM deferred LIMIT ?", fitting.length)
    return {
      rows: found.flatMap(({ row }) => row === null ? [] : Rows.verify<Row>(deserialize(row))),
      removed: found.map(({ path }) => path)
    }
  }

  cancelDeferred(): void {
    this.#prepare("DELETE FROM deferred").run()
  }

  /** Lists the rows under a prefix. Without the index, it includes tombstones, because a row that a query skips is not
   * verified. */
  list(prefix: string, after: string, limit: number, isReversed = false): ReadonlyArray<Rows.Header> {
    const where = this.hasLiveIndex ? whereLive : "WHERE"
    const selection = isReversed ? `${rangeBelow} ORDER BY path DESC` : `${range} ORDER BY path`
    const rows = this.#headers(`SELECT ${header} FROM rows ${where} ${selection} LIMIT :limit`, {
      prefix,
      after,
      limit
    })
    verifyOrder(isReversed ? rows.toReversed() : rows, "path")
    const start = isReversed ? rows[0]?.path ?? prefix : after || prefix
    for (const path of [start, rows.at(-1)?.path ?? prefix]) {
      this.#verifyGap(path, this.hasLiveIndex ? "live" : "path")
    }
    return rows
  }

  /** Call it once, before any change. It reads every row only if the file has no current records of usage. */
  loadUsage(): void {
    const names = this.#all<{ name: string }>("SELECT name FROM records WHERE name GLOB 'usage *'")
    const recorded = names.flatMap(({ name }) => this.record<Usage>(name) ?? [])
    this.#hasUsage &&= recorded.reduce((sum, { bytes }) => sum + bytes, 0) === this.totals.bytes
    if (this.#hasUsage) return recorded.forEach((usage) => this.usage.add(usage))

    const rows: Iterable<unknown> = this.#prepare("SELECT path, size, metadata FROM rows").iterate()
    for (const row of rows as Iterable<Rows.Sized>) {
      if (typeof row.path !== "string" || typeof (row.metadata ?? "") !== "string") {
        throw new Rows.Damage("a row is malformed")
      }
      this.usage.count(row, 1)
    }
  }

  /** Saves a row that a scan still needs. Returns its blob, if any. */
  preserve(scan: string, path: string, { after, sequence }: Cursor): string | undefined {
    const sql = `INSERT OR IGNORE INTO preserved SELECT ?, ${columns} FROM rows
      WHERE path = ? AND path > ? AND sequence <= ? AND size IS NOT NULL RETURNING blob`
    return this.#all<Row>(sql, scan, path, after, sequence)[0]?.blob ?? undefined
  }

  /** Reads the rows under a prefix in order, with the preserved ones in place of the current ones. */
  withPreserved(scan: string, { after, prefix }: Cursor): Iterable<Row> {
    const rows: Iterable<unknown> = this.#prepare(
      `SELECT ${columns} FROM rows WHERE ${range}
        AND NOT EXISTS (SELECT 1 FROM preserved WHERE scan = :scan AND path = rows.path)
      UNION ALL SELECT ${columns} FROM preserved WHERE scan = :scan AND ${range} ORDER BY path`
    ).iterate({ scan, prefix, after })
    return rows as Iterable<Row>
  }

  releasePreserved(open: ReadonlyArray<string>, limit: number): void {
    this.#prepare(`DELETE FROM preserved WHERE rowid IN
      (SELECT rowid FROM preserved WHERE scan NOT IN (SELECT value FROM json_each(?)) LIMIT ?)`)
      .run(JSON.stringify(open), limit)
  }

  identify(after: string, last: string | undefined, limit: number): ReadonlyArray<Identified> {
    const sql = `SELECT path, printf('%x.%x', sequence, checksum) AS id FROM rows
      WHERE path > ? AND path <= coalesce(?, ${beyond}) ORDER BY path LIMIT ?`
    const found = this.#all<Identified>(sql, after, last ?? null, limit)
    verifyOrder(found, "path")
    for (const path of [after, found.at(-1)?.path ?? after]) this.#verifyGap(path)
    return found
  }

  /** Lists the paths of expired rows, and of the oldest tombstones. */
  obsolete(now: number, limits: { readonly expired: number; readonly tombstones: number }): ReadonlyArray<string> {
    return [
      ...this.#all<Rows.Header>(`SELECT ${header} FROM rows WHERE expiresAt <= ? LIMIT ?`, now, limits.expired),
      ...this.#all<Rows.Header>(
        `SELECT ${header} FROM rows WHERE size IS NULL ORDER BY sequence LIMIT ?`,
        limits.tombstones
      )
    ].map((row) => {
      if (Rows.isLive(Rows.verify(row), now)) throw new Rows.Damage("an index leads to the wrong row")
      return row.path
    })
  }

  /** Reads one table or the whole file, and compares each index with its table. `sqlite_schema` includes the list of free
   * pages. */
  verifyPages(table?: "sqlite_schema" | "records"): void {
    if (this.#prepare(`PRAGMA integrity_check(${table ?? 1})`).get()?.["integrity_check"] !== "ok") {
      throw new Rows.Damage("it fails SQLite's integrity check")
    }
  }

  verifyTotals(): void {
    // A cached page could hide a bad one in the file.
    this.#database.exec("PRAGMA shrink_memory")
    const { checksum, rows } = this.totals
    const found = Census.take(this.#database, "table", rows)
    const indexed = Census.take(this.#database, "index", rows)
    if (
      found.rows !== rows || found.checksum !== checksum || indexed.rows !== rows ||
      indexed.entries !== found.entries ||
      this.#number("SELECT count(*) FROM rows WHERE blob IS NOT NULL") !== found.blobs
    ) {
      throw new Rows.Damage("its rows do not match their recorded total")
    }
  }

  /** The `bytes` that `scrub` needs for a whole pass, at most. */
  get scrubBytes(): number {
    return this.totals.bytes + scrubRowBytes * this.totals.rows
  }

  /** From 0 to 1, or undefined between two passes. */
  get scrubProgress(): number | undefined {
    return this.#scrubbed && this.#scrubbed.totals.rows / Math.max(1, this.totals.rows)
  }

  /** Verifies about `bytes` more of the rows, with their index entries. Returns true at the end of a pass, once they have
   * added up to the recorded totals. */
  scrub(bytes: number): boolean {
    const { after, totals: earlier } = this.#scrubbed ?? { after: "", totals: noTotals }
    const sql = `SELECT ${columns}, ${isIndexed(this.hasLiveIndex)} AS isIndexed FROM rows WHERE path > ? ORDER BY path`
    const rows: Iterable<unknown> = this.#prepare(sql).iterate(after)

    let totals = earlier
    let left = bytes
    for (const row of rows as Iterable<Row & { readonly isIndexed: number }>) {
      const { blob, path, size } = Rows.verify(row)
      if (row.isIndexed !== 1) throw new Rows.Damage("an index lacks a row")
      if (blob !== null) Paths.partsOf(size ?? 0).forEach((index) => this.getPart(blob, index))

      totals = adjust(totals, row, 1)
      // A damaged index could lead in a circle.
      if (totals.rows > this.totals.rows) break
      left -= scrubRowBytes + (size ?? 0)
      if (left > 0) continue
      this.#scrubbed = { after: path, totals }
      return false
    }

    this.#scrubbed = undefined
    if (totals.rows === this.totals.rows && totals.checksum === this.totals.checksum) return true
    throw new Rows.Damage("its rows do not match their recorded total")
  }

  getPart(blob: string, index: number): Uint8Array | null {
    const sql = "SELECT checksum, data FROM parts WHERE blob = ? AND part = ?"
    const [found] = this.#all<{ checksum: number; data: unknown }>(sql, blob, index)
    if (found === undefined) return null
    const { checksum, data } = found
    if (data instanceof Uint8Array && Rows.checksumOfPart({ blob, index, data }) === checksum) return data
    throw new Rows.Damage("a large value does not match its checksum")
  }

  putPart({ blob, data, index }: Part): void {
    this.#prepare("INSERT OR IGNORE INTO parts VALUES (?, ?, ?, ?)").run(
      blob,
      index,
      Rows.checksumOfPart({ blob, index, data }),
      data
    )
  }

  hasBlob({ id, size }: Blob): boolean {
    return this.#number("SELECT count(*) FROM parts WHERE blob = ?", id) === Paths.partsOf(size).length
  }

  missingBlobs(limit: number): ReadonlyArray<Blob> {
    const sql = `SELECT DISTINCT blob AS id, size FROM rows WHERE blob IS NOT NULL
      AND (SELECT count(*) FROM parts WHERE parts.blob = rows.blob) * ${Paths.partBytes} < size LIMIT ?`
    return this.#all(sql, limit)
  }

  pathsOf(blob: string): ReadonlyArray<string> {
    return this.#all<Identified>("SELECT path FROM rows WHERE blob = ?", blob).map(({ path }) => path)
  }

  unusedBlobs(): ReadonlyArray<string> {
    const sql = "SELECT blob AS id FROM parts EXCEPT SELECT blob FROM rows WHERE blob IS NOT NULL"
    return this.#all<Blob>(sql).map(({ id }) => id)
  }

  /** Verifies whatever the indexes lead to first, because a deletion cannot be undone. */
  removeIfUnused(blob: string): void {
    this.#verifyGap(blob, "blob")
    if (this.pathsOf(blob).length > 0) return
    for (const { index } of this.#all<Part>(`SELECT part AS "index" FROM parts WHERE blob = ?`, blob)) {
      if (this.getPart(blob, index) === null) throw new Rows.Damage("an index is out of order")
    }
    this.#prepare("DELETE FROM parts WHERE blob = ?").run(blob)
  }

  /** The space that another copy would need, at most. Free pages do not count. */
  get fileBytes(): number {
    const pages = this.#number("PRAGMA page_count") - this.#number("PRAGMA freelist_count")
    return pages * this.#number("PRAGMA page_size")
  }

  /** Gives some free pages back to the file system. */
  shrink(): void {
    if (this.#number("PRAGMA freelist_count") > 2048) this.#database.exec("PRAGMA incremental_vacuum(1024)")
  }
}
