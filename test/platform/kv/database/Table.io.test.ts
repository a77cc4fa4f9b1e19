import { expect, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { DatabaseSync } from "node:sqlite"
import { onTestFinished } from "vitest"
import * as Rows from "../../../../src/platform/kv/database/Rows.ts"
import { Table } from "../../../../src/platform/kv/database/Table.ts"

const now = 100
const value = Uint8Array.of(1)
/** Each entry of the path index has 16 bytes, so one bit can turn a pointer to it into a pointer to another. */
const rows = Array.from({ length: 10 }, (_, i) =>
  Rows.make(
    `n k${i}`.padEnd(11, "x"),
    { writer: "w", sequence: i + 2 },
    [
      { value },
      undefined,
      { value, expiresAt: now - 1 },
      { value, expiresAt: now + 1 },
      { value, blob: { id: `b${i >> 3}`, size: 1 } }
    ][i % 5]
  ))
const live = rows.filter((row) => Rows.isLive(row, now)).map(({ path }) => path)
const blobs = ["b0", "b1", "b2"]
/** New rows that share one gap. Each insert changes the entries that the next search compares. */
const added = Array.from(
  "abcdefghijkl",
  (suffix) => Rows.make(`n k2y${suffix}`, { writer: "w", sequence: 20 }, { value })
)

/** Each check must either hold or throw. */
const checks: Record<string, (table: Table, database: DatabaseSync) => boolean> = {
  ...Object.fromEntries(
    rows.map(({ checksum, path }) => [`get ${path}`, (table: Table) => table.get(path)?.checksum === checksum])
  ),
  read: (table) => {
    const get = table.makeReader()
    const paths = [...rows, ...added].map(({ path }) => path).sort()
    return paths.flatMap((path) => get(path)?.path ?? []).join() === rows.map(({ path }) => path).join()
  },
  list: (table) => table.list("n ", "", 100).map(({ path }) => path).join() === rows.map(({ path }) => path).join(),
  compare: (table) =>
    table.identify("n", undefined, 100).map(({ path }) => table.get(path)?.path).join() ===
    rows.map(({ path }) => path).join(),
  sweep: (table) => !table.obsolete(now, { expired: 9, tombstones: 9 }).some((path) => live.includes(path)),
  parts: (table) => blobs.every((blob, i) => (table.getPart(blob, 0)?.[0] ?? i) === i),
  collect: (table, database) => {
    for (const blob of table.unusedBlobs()) table.removeIfUnused(blob)
    return database.prepare("SELECT data FROM parts NOT INDEXED WHERE data < x'02'").all().length === 2
  },
  rewrite: (table) => {
    const before = table.totals.rows
    table.change({ rows, removed: [] })
    return table.totals.rows === before
  }
}

it("reads and writes runs of keys as it does single keys, in the order of their bytes", () => {
  const table = new Table(new DatabaseSync(":memory:"))
  const write = (...keys: ReadonlyArray<string>) => {
    const made = keys.map((key) => Rows.make(`n ${key}`, { writer: "w", sequence: 1 }, { value }))
    table.transact(() => table.change({ rows: made, removed: [] }))
  }
  // JavaScript would sort the emoji before U+FFFD.
  const keys = ["a", "b", "c", "d", "\ufffd", "😀", "😁"]

  write("c", "😀")
  const get = table.makeReader()
  expect(keys.filter((key) => get(`n ${key}`) !== undefined)).toEqual(["c", "😀"])

  write("a", "b", "b", ...keys)
  expect(table.totals.rows).toBe(keys.length)
  table.verifyTotals()
})

it("gives no wrong result and deletes nothing, whichever bit of an index is flipped", () => {
  const dir = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-kv-"))
  onTestFinished(() => Fs.rmSync(dir, { recursive: true }))
  const file = Path.join(dir, "store.db")
  const original = new DatabaseSync(file)
  const filled = new Table(original)
  filled.transact(() => {
    // The first row ID has a shorter encoding.
    filled.change({ rows: [Rows.make("a".repeat(12), { writer: "w", sequence: 1 }, { value }), ...rows], removed: [] })
    blobs.forEach((blob, i) => filled.putPart({ blob, index: 0, data: Uint8Array.of(i) }))
  })
  const pages = original.prepare("SELECT rootpage FROM sqlite_schema WHERE type = 'index'").all()
  original.close()
  const intact = Fs.readFileSync(file)
  const run = (bytes: Buffer) => {
    Fs.writeFileSync(file, bytes, { flag: "r+" })
    const database = new DatabaseSync(file)
    database.exec("PRAGMA cell_size_check = ON; PRAGMA journal_mode = MEMORY; BEGIN")
    const opened = Result.try(() => {
      const table = new Table(database)
      // Without `verifyPages`, because a file can also be damaged while it is open.
      table.verifyTotals()
      return table
    })
    const results = Object.entries(checks).map(([name, check]) => ({
      name,
      result: Result.merge(Result.flatMap(opened, (table) => Result.try(() => check(table, database))))
    }))
    database.close()
    return results
  }
  expect(run(intact).filter(({ result }) => result !== true)).toEqual([])
  const wrong: Array<string> = []
  for (const start of pages.map(({ rootpage }) => (Number(rootpage) - 1) * 4096)) {
    for (let offset = 0; offset < 4096; offset++) {
      const isFree = offset >= 8 + 2 * intact.readUInt16BE(start + 3) && offset < intact.readUInt16BE(start + 5)
      for (let bit = 0; bit < 8 && !isFree; bit++) {
        const bytes = Buffer.from(intact)
        bytes.writeUInt8(intact.readUInt8(start + offset) ^ (1 << bit), start + offset)
        for (const { name, result } of run(bytes)) {
          if (result === false) wrong.push(`${name}: ${start / 4096} ${offset} ${bit}`)
        }
      }
    }
  }
  expect(wrong).toEqual([])
})

it("notices an outdated index page whose row ID has been reused", () => {
  const dir = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-kv-"))
  onTestFinished(() => Fs.rmSync(dir, { recursive: true }))
  const file = Path.join(dir, "store.db")
  const database = new DatabaseSync(file)
  const table = new Table(database)
  const replace = (old: string, path: string) =>
    table.transact(() => table.change({ removed: [old], rows: [Rows.make(path, { writer: "w", sequence: 1 })] }))
  const index = database.prepare("SELECT rootpage FROM sqlite_schema WHERE name = 'sqlite_autoindex_rows_1'").get()
  const start = (Number(index?.["rootpage"]) - 1) * 4096

  replace("", "n a")
  const before = Fs.readFileSync(file)
  replace("n a", "n b")
  table.verifyTotals()
  const after = Fs.readFileSync(file)
  before.copy(after, start, start, start + 4096)
  Fs.writeFileSync(file, after)

  expect(() => table.verifyTotals()).toThrow(Rows.Damage)
  database.close()
})

it("misplaces no key of a run, whichever entry of the index has changed its order", () => {
  const dir = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-kv-"))
  onTestFinished(() => Fs.rmSync(dir, { recursive: true }))
  const file = Path.join(dir, "store.db")
  const original = new DatabaseSync(file)
  const others = Array.from(
    { length: 40 },
    (_, i) => Rows.make(`n k${10 + i}`, { writer: "w", sequence: 1 }, { value })
  )
  const filled = new Table(original)
  filled.transact(() => filled.change({ rows: others, removed: [] }))
  const index = original.prepare("SELECT rootpage FROM sqlite_schema WHERE name = 'sqlite_autoindex_rows_1'").get()
  original.close()
  const intact = Fs.readFileSync(file)

  const insertAfterDamage = (path: string, letter: string): string => {
    const bytes = Buffer.from(intact)
    bytes.write(letter, intact.indexOf(path, (Number(index?.["rootpage"]) - 1) * 4096))
    Fs.writeFileSync(file, bytes)
    using database = new DatabaseSync(file)
    const table = new Table(database)
    database.exec("BEGIN")
    if (Result.isFailure(Result.try(() => table.change({ rows: added, removed: [] })))) return "noticed"

    const order = database.prepare("SELECT path FROM rows ORDER BY path").all().map((row) => row["path"]).join()
    return order.includes(["n k29", ...added.map((row) => row.path), "n k30"].join()) ? "in order" : "misplaced"
  }
  const outcomes = others.flatMap(({ path }) => ["a", "z"].map((letter) => insertAfterDamage(path, letter)))
  expect(new Set(outcomes)).toEqual(new Set(["in order", "noticed"]))
})
