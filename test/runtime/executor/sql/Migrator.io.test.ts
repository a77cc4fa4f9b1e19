import { expect, it, onTestFinished } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import type * as SqlLink from "../../../../src/contract/protocol/SqlLink.ts"
import { Cache } from "../../../../src/runtime/executor/sql/Cache.ts"
import * as Migrator from "../../../../src/runtime/executor/sql/Migrator.ts"
import * as Script from "../../../../src/sdk/sql/Script.ts"

const open = () => {
  const directory = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-migrator-"))
  const cache = new Cache(Path.join(directory, "cache.db"))
  onTestFinished(() => {
    cache.close()
    Fs.rmSync(directory, { recursive: true })
  })
  const migrate = (files: Record<string, string>, choices: Partial<SqlLink.Plan> = {}) => {
    const migrations = Object.entries(files).map(([name, text]) => ({ name, statements: Script.split(text) }))
    const outcome = Migrator.apply(cache.connection, [{ table: "d1_migrations", migrations, ...choices }])
    return "error" in outcome ? outcome.error : outcome.result.migrations
  }
  return { migrate, run: (sql: string) => cache.connection.execute([sql]).rows.flat() }
}

const reset = "DROP TABLE IF EXISTS t; CREATE TABLE t (a)"

it("runs no file again that was only reformatted or renamed", () => {
  const { migrate, run } = open()
  expect(migrate({ a: reset })).toEqual(["a"])
  run("INSERT INTO t VALUES (1)")
  expect(migrate({ a: "-- Start\ndrop table if exists `t`;\n\ncreate table t (\n  a -- any\n);" })).toEqual([])
  expect(migrate({ b: reset, c: "CREATE TABLE u (a)" })).toEqual(["c"])
  expect(run("SELECT a FROM t")).toEqual([1])
})

it.each(["'b'", "'A'", "'a '"])("stops at a file whose text has changed to %s, until it is marked", (text) => {
  const { migrate } = open()
  migrate({ a: "CREATE TABLE t (a DEFAULT 'a')" })
  const edited = { a: `CREATE TABLE t (a DEFAULT ${text})` }
  expect(migrate(edited)).toContain("--mark-applied a")
  expect(migrate(edited, { marked: 1 })).toEqual([])
  expect(migrate(edited)).toEqual([])
})

it("does not change rows that no history accounts for, unless it is told what they have had", () => {
  const { migrate, run } = open()
  run("CREATE TABLE t (a); INSERT INTO t VALUES (1)")
  const files = { a: reset, b: "UPDATE t SET a = a + 1" }
  expect(migrate(files)).toContain("a might run a second time")
  expect(migrate(files, { marked: 1 })).toEqual(["b"])
  expect(run("SELECT a FROM t")).toEqual([2])

  expect(migrate({ other: "CREATE TABLE u (a)" })).toEqual(["other"])
  expect(migrate({ squashed: `${reset}; CREATE TABLE v (a)` })).toContain("might run a second time")
  expect(migrate({ squashed: `${reset}; CREATE TABLE v (a)` }, { isForced: true })).toEqual(["squashed"])
})

it("stops at a file that may be an earlier one under a new name", () => {
  const { migrate, run } = open()
  const [a, scale, index] = [
    "CREATE TABLE t (a); INSERT INTO t VALUES (1)",
    "UPDATE t SET a = a * 10",
    "CREATE INDEX i ON t (a)"
  ]
  migrate({ a, b: scale })
  expect(migrate({ a, edited: `${scale}; ${index}` })).toContain("has had b, which is no longer there")

  migrate({ a, b: scale, c: index })
  expect(migrate({ a, edited: `${scale}; SELECT 1`, c: index })).toContain("edited might run a second time")
  expect(migrate({ a, c: index, again: scale })).toContain("again might run a second time")
  expect(run("SELECT a FROM t")).toEqual([10])

  // An old file may be deleted.
  expect(migrate({ c: index, d: "UPDATE t SET a = a + 1" })).toEqual(["d"])
})

it("tells apart the files of two history tables that have one name", () => {
  const { migrate } = open()
  expect(migrate({ a: reset })).toEqual(["a"])
  expect(migrate({ a: "CREATE TABLE u (a)" }, { table: "other" })).toEqual(["a"])
  expect(migrate({ a: reset })).toEqual([])
  expect(migrate({ a: "CREATE TABLE v (a)" }, { table: "other" })).toContain("differs")
})

it("runs every file on an empty database, even if they are marked", () => {
  expect(open().migrate({ a: reset }, { marked: 1 })).toEqual(["a"])
})

it("keeps the rows that refer to a table while it is replaced, and checks them afterward", () => {
  const { migrate, run } = open()
  const a = `CREATE TABLE parents (id INTEGER PRIMARY KEY); INSERT INTO parents VALUES (1);
    CREATE TABLE children (parent REFERENCES parents ON DELETE CASCADE); INSERT INTO children VALUES (1)`
  const rebuild = (filter: string) => `PRAGMA foreign_keys=OFF; CREATE TABLE next (id INTEGER PRIMARY KEY, name);
    INSERT INTO next (id) SELECT id FROM parents ${filter}; DROP TABLE parents; ALTER TABLE next RENAME TO parents;
    PRAGMA foreign_keys=ON`
  expect(migrate({ a, b: rebuild("WHERE id > 1") })).toContain("a row of children refers to a missing row of parents")
  expect(migrate({ a, b: rebuild("") })).toEqual(["b"])
  expect(run("SELECT parent FROM children")).toEqual([1])
  const refill = "PRAGMA main.foreign_keys = 0; DELETE FROM parents; INSERT INTO parents (id) VALUES (1)"
  expect(migrate({ a, b: rebuild(""), c: refill })).toEqual(["c"])
  expect(run("SELECT parent FROM children")).toEqual([1])
  expect(run("DELETE FROM parents; SELECT parent FROM children")).toEqual([])
})
