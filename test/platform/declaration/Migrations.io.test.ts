import { expect, it, onTestFinished } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import type * as FunctionJson from "../../../src/platform/declaration/FunctionJson.ts"
import * as Migrations from "../../../src/platform/declaration/Migrations.ts"
import * as Project from "../../bundler/Project.ts"

const read = (
  files: Record<string, string | Uint8Array>,
  bindings = ["DB"],
  setting?: FunctionJson.Decoded["migrations"]
) => {
  const folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-migrations-"))
  onTestFinished(() => Fs.rmSync(folder, { recursive: true }))
  Project.write(folder, files)
  return Migrations.read(folder, bindings, setting).plans
}
const each = (...names: ReadonlyArray<string>) => Object.fromEntries(names.map((name) => [name, "SELECT 1"]))
const namesIn = (...source: Parameters<typeof read>) =>
  Object.entries(read(...source)).map(([binding, { migrations }]) => [binding, ...migrations.map(({ name }) => name)])

it("orders the files by number, and leaves out those that are no migration", () => {
  const names = [
    "10_c.sql",
    "2_b.up.sql",
    "2_b.down.sql",
    "1_a.SQL",
    "._1_a.sql",
    "meta/_journal.json",
    "3_d/migration.sql"
  ]
  expect(namesIn(each(...names.map((name) => `migrations/${name}`))))
    .toEqual([["DB", "1_a.SQL", "2_b.up.sql", "3_d/migration.sql", "10_c.sql"]])
})

it("waits until a new file has a statement", () => {
  expect(namesIn({ ...each("migrations/1.sql"), "migrations/2.sql": "-- Migration number: 0002\n" }))
    .toEqual([["DB", "1.sql"]])
})

it("finds Drizzle's directory, and one for each database", () => {
  expect(namesIn(each("drizzle/0_a.sql"))).toEqual([["DB", "0_a.sql"]])
  expect(namesIn(each("migrations/A/0_a.sql", "migrations/B/0_b.sql"), ["A", "B", "C"]))
    .toEqual([["A", "0_a.sql"], ["B", "0_b.sql"]])
  expect(read(each("migrations/0_a.sql", "db/0_b.sql"), ["A", "B"], { B: { directory: "db", table: "history" } }))
    .toEqual({ B: { table: "history", migrations: [{ name: "0_b.sql", statements: ["SELECT 1\n"] }] } })
})

it("reads a file with any line endings, and as Windows saves it", () => {
  const text = "CREATE TABLE t (a DEFAULT 'é\n');\n--> statement-breakpoint\nSELECT 1;\n"
  const windows = `\ufeff${text.replaceAll("\n", "\r\n")}`
  for (const content of [windows, text.replaceAll("\n", "\r"), Buffer.from(windows, "utf16le")]) {
    expect(read({ "migrations/a.sql": content })).toEqual(read({ "migrations/a.sql": text }))
  }
})

it.each<[string, ...Parameters<typeof read>]>([
  ["it is unclear whether", each("migrations/a.sql"), ["A", "B"]],
  ["it is unclear whether", each("migrations/a.sql", "drizzle/a.sql")],
  ["a NUL character", { "migrations/a.sql": "DELETE FROM t\0 WHERE a;" }],
  ["is not a directory", {}, ["DB"], "db"],
  [`is not under "sql"`, each("db/a.sql"), ["DB"], { OTHER: "db" }],
  ["section that undoes it", {
    "migrations/a.sql": "-- migrate:up\nCREATE TABLE t (a);\n-- migrate:down\nDROP TABLE t;"
  }],
  ["ends inside a string", { "migrations/a.sql": "SELECT 'a" }],
  ["has a BEGIN but no COMMIT", { "migrations/a.sql": "BEGIN; DELETE FROM t;" }]
])("says that %s", (message, ...source) => {
  expect(() => read(...source)).toThrow(message)
})
