import { afterAll, expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Export from "../../src/bundler/workerd/launcher/Export.ts"
import * as Import from "../../src/bundler/workerd/launcher/Import.ts"
import * as ReplayGuard from "../../src/bundler/workerd/launcher/ReplayGuard.ts"
import * as Staging from "../../src/bundler/workerd/launcher/Staging.ts"
import * as Script from "../../src/sdk/sql/Script.ts"
import * as Choices from "../cli/init/Choices.ts"

const root = Fs.mkdtempSync(`${Os.tmpdir()}/shoal-`)
afterAll(() => Fs.rmSync(root, { recursive: true }))

const load = async (script: Iterable<string>): Promise<string> => {
  const file = `${Fs.mkdtempSync(`${root}/`)}/db`
  await Import.load(file, script)
  return file
}

const select = (file: string, sql: string): unknown => {
  using database = Staging.openFile(file)
  return database.prepare(sql).all()
}

const reset = "DROP TABLE IF EXISTS notes; CREATE TABLE notes (body)"
const history = (...names: ReadonlyArray<string>): string =>
  "CREATE TABLE d1_migrations (id INTEGER PRIMARY KEY AUTOINCREMENT, name);" +
  names.map((name) => `INSERT INTO d1_migrations (name) VALUES ('${name}');`).join("")

it.each<[name: string, recorded: string, project: Record<string, string>, stopped: string]>([
  ["missing", "", { "1_a": reset }, "deploy import"],
  ["missing, with a seed", history(), { "1_a": "INSERT INTO notes VALUES (1)" }, "deploy import"],
  [
    "missing, with a table that is named like part of an index",
    `CREATE TABLE docs_content AS SELECT 'fish' AS body, 1 AS price;
    CREATE VIRTUAL TABLE docs USING fts5(body, content=docs_content);`,
    { "1_a": "UPDATE docs_content SET price = price * 100" },
    "deploy import"
  ],
  ["missing, with a plain CREATE", "", { "1_a": "CREATE TABLE notes (body)" }, "deploy import"],
  ["missing, but harmless", "", { "1_a": "CREATE TABLE IF NOT EXISTS notes (body); ALTER TABLE notes ADD tag" }, ""],
  ["renamed", history("1_a", "2_b"), { "1_c": "UPDATE notes SET body = body * 100", "2_b": "" }, "deploy import"],
  ["squashed", history("1_a", "2_b"), { "3_all": reset }, "deploy import"],
  ["forked", history("1_a", "2_b"), { "1_a": "", "2_c": "DROP TABLE notes" }, "deploy import"],
  [
    "damaged",
    `${history("1_a", "2_b")} DELETE FROM d1_migrations WHERE id = 1;`,
    { "1_a": reset, "2_b": "" },
    "deploy import"
  ],
  [
    "cut short",
    `${history("1_a", "2_b")} DELETE FROM d1_migrations WHERE id = 2;`,
    { "1_a": "", "2_b": reset },
    "deploy import"
  ],
  ["perhaps continued by hand", history("1_a"), { "1_a": "", "2_b": reset }, "import"],
  ["merged from a branch", history("1_a", "3_c"), { "1_a": "", "2_b": "DELETE FROM notes", "3_c": "" }, "import"],
  ["intact, without its first file", history("1_a", "2_b"), { "2_b": "", "3_c": "DELETE FROM notes" }, ""]
])("judges a history that is %s", async (_, recorded, project, stopped) => {
  const live = await load([`${reset}; INSERT INTO notes VALUES (1), (2); ${recorded}`])
  const before = Fs.readFileSync(live)
  const migrations = Object.entries(project).map(([name, sql]) => {
    Fs.writeFileSync(live + name, sql)
    return { name, file: live + name }
  })
  const database = { binding: "DB", name: "db", table: "d1_migrations", migrations }

  for (const command of ["deploy", "import"]) {
    const check = (choices: object) =>
      ReplayGuard.check({ live, staged: `${live}.trial` }, database, { ...choices, isImport: command === "import" })
    const mark = await check({}).then(
      () => undefined,
      (error: Error) => /--mark-applied db:(\S+)/.exec(error.message)?.[1] ?? expect.fail(error.message)
    )
    expect(mark !== undefined, command).toBe(stopped.includes(command))
    if (mark === undefined) continue

    const marked = async (choices: object) =>
      (await check(choices)).migrations.filter((each) => each.isMarked).map(({ name }) => name)
    expect([await marked({ markApplied: [mark] }), await marked({ runMigrations: true })]).toEqual([[mark], []])
  }
  expect(Fs.readFileSync(live).equals(before)).toBe(true)
})

it("imports its own export exactly", async () => {
  const { pick, several } = Choices.make(1)
  const text = (): string =>
    several(6, () => pick(["char(39)", "';'", "char(0)", "char(13)", "char(10)", "'--'", "'é😀'"])).join(" || ")
  const value = (): string =>
    pick([text(), `CAST(${text()} AS BLOB)`, "NULL", "9223372036854775807", "0.1 + 0.2", "1.0", "-9e999"])
  const original = await load([`CREATE TABLE "a ""b" (v, kind AS (typeof(v)));
    INSERT INTO "a ""b" VALUES ${Array.from({ length: 300 }, () => `(${value()})`).join()};
    DELETE FROM "a ""b" WHERE rowid % 7 = 0;
    CREATE TABLE ids (id INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO ids VALUES (1), (9); DELETE FROM ids WHERE id = 9;
    CREATE TABLE pairs (a PRIMARY KEY, b UNIQUE) WITHOUT ROWID; INSERT INTO pairs VALUES (1, 2);
    CREATE TRIGGER t AFTER INSERT ON pairs BEGIN DELETE FROM ids; END; CREATE VIEW v AS SELECT * FROM ids, pairs;
    CREATE VIRTUAL TABLE search USING fts5(body, content=''); INSERT INTO search (rowid, body) VALUES (5, 'fish');`])

  const copy = await load(Export.run(original))
  for (
    const sql of [
      `SELECT rowid, hex(v), quote(v), kind FROM "a ""b"`,
      "SELECT * FROM v, sqlite_sequence",
      "SELECT rowid FROM search('fish')",
      "SELECT name, sql FROM sqlite_schema ORDER BY name"
    ]
  ) expect(select(copy, sql), sql).toEqual(select(original, sql))
})

it("exports a table that is named like part of its full-text index", async () => {
  const original = await load([`CREATE TABLE docs_content (body); INSERT INTO docs_content VALUES ('fish');
    CREATE VIRTUAL TABLE docs USING fts5(body, content=docs_content); INSERT INTO docs (docs) VALUES ('rebuild');`])
  expect(select(await load(Export.run(original)), "SELECT body FROM docs('fish')")).toEqual([{ body: "fish" }])
})

it("exports text that is not UTF-8", async () => {
  const original = await load(["CREATE TABLE t AS SELECT CAST(X'27FF' AS TEXT) AS a, 'é' AS b, X'FF' AS c;"])
  const sql = "SELECT hex(a), typeof(a), b, c FROM t"
  expect(select(await load(Export.run(original)), sql)).toEqual(select(original, sql))
})

it("rejects a dump without its COMMIT", async () => {
  const dump = "BEGIN TRANSACTION;\nCREATE TABLE a (b);\nINSERT INTO a VALUES (1);\n"
  await expect(load([dump])).rejects.toThrow("no COMMIT")
  expect(select(await load([dump, "commit"]), "SELECT b FROM a")).toEqual([{ b: 1 }])
})

it("groups only statements that return nothing", () => {
  const groups = [
    ["INSERT a", "delete b"],
    ["SELECT c"],
    ["UPDATE d RETURNING e"],
    [`INSERT ${"f".repeat(40_000)}`],
    ["INSERT g"]
  ]
  expect(Script.group(groups.flat())).toEqual(groups)
})
