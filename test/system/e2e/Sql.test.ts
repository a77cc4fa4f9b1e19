/** SQL databases on real, isolated nodes, as their operator sees them. The tests run in order. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { DatabaseSync } from "node:sqlite"
import { setTimeout as sleep } from "node:timers/promises"
import * as Spawned from "../../cli/fixtures/Spawned.ts"
import { bundled } from "../../tools/Command.ts"
import * as Site from "./Site.ts"

/** Runs the statements in its body as one batch. */
const handler = `export default async (request, env) => {
  try {
    const statements = (await request.json()).map(([sql, ...values]) => env.DB.prepare(sql).bind(...values))
    return Response.json((await env.DB.batch(statements)).at(-1).results)
  } catch ({ code, message }) {
    return Response.json({ code, message })
  }
}`
const first = "CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT NOT NULL, data BLOB)"

let site: Site.Site
beforeAll(async () => void (site = await Site.start(3, { args: ["--isolation=required"] })))
afterAll(() => site?.cluster.stop())

const write = (migrations: Record<string, string>, settings: object = {}): string =>
  site.write("notes", {
    "function.json": JSON.stringify({ sql: ["DB"], group: "app", limits: { timeoutMs: 60_000 }, ...settings }),
    "index.js": handler,
    ...Object.fromEntries(Object.entries(migrations).map(([name, sql]) => [`migrations/${name}`, sql]))
  })
const inFolder = (name: string): string => Path.join(site.cluster.folder, name)
const askAt = (node: string, ...statement: ReadonlyArray<unknown>) =>
  site.cluster.node(node).json<ReadonlyArray<Record<string, unknown>> & { code?: string }>("/function/notes", [
    statement
  ])
const ask = (...statement: ReadonlyArray<unknown>) => askAt("n2", ...statement)
const texts = async () => (await ask("SELECT text FROM notes ORDER BY id")).map(({ text }) => text)
const fail = async (...args: ReadonlyArray<string>): Promise<string> => {
  const { code, stderr, stdout } = await site.attempt(args)
  expect(code, stdout + stderr).toBe(1)
  return stderr
}
const deploy = async (folder: string): Promise<string> => {
  const { code, stderr, stdout } = await site.attempt(["deploy", folder])
  expect(code, stdout + stderr).toBe(0)
  return stdout + stderr
}
const countOpen = async (node: string): Promise<number> =>
  Number(/^shoal_sql_databases (\d+)/m.exec((await site.cluster.node(node).call("/metrics")).body)?.[1])

it("migrates before it serves, and opens the database on one node", async () => {
  expect(await deploy(write({ "0001_notes.sql": first }))).toContain("applied the migration 0001_notes.sql")
  for (const node of ["n1", "n2", "n3"]) {
    await expect.poll(() => askAt(node, "SELECT 1 AS one").catch(String)).toEqual([{ one: 1 }])
    await askAt(node, "INSERT INTO notes (text) VALUES (?)", node)
  }
  expect(await texts()).toEqual(["n1", "n2", "n3"])
  expect((await Promise.all(["n1", "n2", "n3"].map(countOpen))).sort((a, b) => a - b)).toEqual([0, 0, 1])
})

it("runs an instance's queries in the order of their calls, whatever their size and number", async () => {
  const code = `export default async (request, { DB }) => {
    const { count, size } = await request.json()
    await DB.exec("DROP TABLE IF EXISTS calls; CREATE TABLE calls (n)")
    const insert = DB.prepare("INSERT INTO calls SELECT ? WHERE length(?) > 0")
    await Promise.all(Array.from({ length: count }, (_, n) => insert.bind(n, "x".repeat(n % 3 ? 1 : size)).run()))
    return Response.json(await DB.prepare("SELECT count(*) AS n FROM calls WHERE n = rowid - 1").first("n"))
  }`
  const settings = JSON.stringify({ sql: ["DB"], placement: "local", limits: { timeoutMs: 60_000 } })
  await deploy(site.write("ordered", { "function.json": settings, "index.js": code }))
  for (const node of ["n1", "n2", "n3", "n1", "n2", "n3"]) {
    expect(await site.cluster.node(node).json("/function/ordered", { count: 30, size: 1_000_000 })).toBe(30)
  }
  expect(await site.cluster.node("n1").json("/function/ordered", { count: 12_000, size: 1 })).toBe(12_000)
})

it("stops a deploy at a failed or edited migration, and changes nothing", async () => {
  const bad = { "0002_a.sql": "DELETE FROM notes", "0003_b.sql": "ALTER TABLE missing ADD x" }
  const folder = write(bad)
  expect(await fail("deploy", folder)).toContain("the migration 0003_b.sql failed, so the database is unchanged")
  for (const name of Object.keys(bad)) Fs.rmSync(Path.join(folder, "migrations", name))
  expect(await fail("deploy", write({ "0001_notes.sql": `${first} STRICT` }))).toContain("0001_notes.sql differs")
  expect(await texts()).toEqual(["n1", "n2", "n3"])
})

it("lists the pending migrations in a dry run, and stops at an edited one", async () => {
  const folder = write({ "0001_notes.sql": first, "0002_clear.sql": "DELETE FROM notes" })
  const output = await site.run("deploy", folder, "--dry-run")
  expect(output.match(/would apply.*/g)).toEqual(["would apply the migration 0002_clear.sql to notes/sql.DB"])
  Fs.rmSync(Path.join(folder, "migrations/0002_clear.sql"))
  expect(await fail("deploy", write({ "0001_notes.sql": `${first} STRICT` }), "--dry-run")).toContain("differs")
  expect(await texts()).toEqual(["n1", "n2", "n3"])
})

it("keeps a copy from before a migration", async () => {
  await deploy(write({ "0001_notes.sql": first, "0002_upper.sql": "UPDATE notes SET text = upper(text);" }))
  expect(await texts()).toEqual(["N1", "N2", "N3"])

  await site.run("sql", "export", "notes", inFolder("before.db"), "--previous")
  using before = new DatabaseSync(inFolder("before.db"))
  expect(before.prepare("SELECT group_concat(text) AS all_texts FROM notes").get()).toEqual({ all_texts: "n1,n2,n3" })

  const importing = ["sql", "import", "notes", inFolder("before.db")]
  expect(await fail(...importing)).toContain("the table notes has rows")
  expect(await fail(...importing, "--overwrite")).toContain("no record of 0002_upper.sql")
  await site.run(...importing, "--overwrite", "--mark-applied=0002_upper.sql")
  expect(await texts()).toEqual(["n1", "n2", "n3"])
})

it("exports a dump that it can import, under both of the command's names", async () => {
  await site.run("d1", "query", "notes", "UPDATE notes SET data = x'00ff' WHERE id = 1")
  await site.run("d1", "export", "notes", inFolder("dump.sql"))
  await site.run("sql", "import", "sql.spare", inFolder("dump.sql"))
  const [{ results }] = JSON.parse(await site.run("sql", "query", "sql.spare", "SELECT * FROM notes LIMIT 1", "--json"))
  expect(results).toEqual([{ id: 1, text: "n1", data: [0, 255] }])
  expect(await fail("kv", "put", "sql.spare", "head", "x")).toContain("is a SQL database")
})

/** The dry run of a restore that fails prints its error. */
const expectPrediction = async (restore: ReadonlyArray<string>) => {
  const { code, stderr } = await site.attempt([...restore, "--dry-run"])
  const [, predicted = "no prediction"] = stderr.split(
    "without --dry-run, this command restores the rest, and then fails:\n"
  )
  expect(code).toBe(0)
  expect(await fail(...restore)).toContain(predicted.trim())
}

it("restores a backup over a live database only whole", async () => {
  await site.run("backup", inFolder("backup.tar"))
  await ask("INSERT INTO notes (text, data) VALUES ('later', randomblob(300000))")
  const restore = ["restore", inFolder("backup.tar"), "--namespace=notes/sql.DB"]
  await expectPrediction(restore)
  expect(await fail(...restore)).toMatch(/did not restore notes\/sql.DB[^]*--overwrite-keys/)
  expect(await texts()).toEqual(["n1", "n2", "n3", "later"])

  await site.run(...restore, "--overwrite-keys")
  expect(await site.run(...restore, "--dry-run")).toContain("would restore 0 functions and 1 namespace")
  expect(await site.run(...restore)).toContain("restored 0 functions and 1 namespace")
  await site.run("restore", inFolder("backup.tar"), "--namespace=notes/sql.DB=sql.untouched", "--dry-run")
  expect(await site.run("kv", "list")).not.toContain("untouched")
  await ask("INSERT INTO notes (text) VALUES ('after')")
  await site.run("sql", "export", "notes", inFolder("restored.db"))
  using restored = new DatabaseSync(inFolder("restored.db"))
  expect(restored.prepare("SELECT text FROM notes").all().map(({ text }) => text)).toEqual(["n1", "n2", "n3", "after"])
})

it("restores old rows under newer code, with the migrations since the backup", async () => {
  const deployDiary = (migrations: Record<string, string>) =>
    deploy(site.write("diary", { "function.json": `{ "sql": ["DB"] }`, "index.js": handler, ...migrations }))
  const query = (sql: string) => site.cluster.node("n1").json("/function/diary", [[sql]])
  await deployDiary({ "migrations/1.sql": "CREATE TABLE days (text); INSERT INTO days VALUES ('old')" })
  await site.run("backup", inFolder("diary.tar"))
  await deployDiary({ "migrations/2.sql": "ALTER TABLE days ADD COLUMN mood DEFAULT 'fine'" })
  await site.run("sql", "query", "diary", "UPDATE days SET text = 'new'")

  const restore = ["restore", inFolder("diary.tar"), "diary", "--overwrite-keys"]
  await expectPrediction(restore)
  expect(await fail(...restore)).toContain("pass --keep-code")
  expect(await site.run(...restore, "--keep-code")).toMatch(/diary +code kept/)
  expect(await query("SELECT text, mood FROM days")).toEqual([{ text: "old", mood: "fine" }])

  expect(await site.attempt([...restore, "--overwrite"])).toMatchObject({
    code: 0,
    stderr: expect.not.stringContaining("lacks")
  })
  expect(await query("SELECT * FROM days")).toEqual([{ text: "old" }])
})

it("can still delete when it is full", async () => {
  await site.run("kv", "limit", "notes/sql.DB", "2MiB")
  const insert = () => ask("INSERT INTO notes (text, data) VALUES ('big', randomblob(200000))")
  let result = await insert()
  for (let count = 0; count < 20 && Array.isArray(result); count++) result = await insert()
  expect(result).toMatchObject({ code: "full" })
  await expect.poll(async () => (await site.attempt(["doctor"])).stdout).toContain("a request to notes/sql.DB failed")

  expect(await ask("DELETE FROM notes WHERE text = 'big'")).toEqual([])
  expect(await insert()).toEqual([])
  await ask("DELETE FROM notes WHERE text = 'big'")
})

it("fails only the query that never ends or outgrows its memory", async () => {
  const numbers = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n)"
  const hogs = { timeout: "count(*)", "too-large": "zeroblob(1000000)" }
  for (const [code, column] of Object.entries(hogs)) {
    const [hog, neighbor] = await Promise.all([
      ask(`${numbers} SELECT ${column} FROM n`),
      askAt("n1", "INSERT INTO notes (text) VALUES (?) RETURNING text", code)
    ])
    expect([hog.code, neighbor]).toEqual([code, [{ text: code }]])
  }
  expect(await texts()).toEqual(["n1", "n2", "n3", "after", "timeout", "too-large"])
})

it.each(["n1", "n2"])("ends the statement of a command that is interrupted, on %s", async (node) => {
  const endless = `INSERT INTO notes (text) VALUES ('canceled');
    WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n`
  const command = Spawned.start(["sql", "query", "notes", endless, "--server", site.cluster.node(node).http], {
    entry: await bundled(),
    env: site.env
  })
  const isBlocked = () => Promise.race([texts().then(() => false), sleep(1000, true)])
  await expect.poll(isBlocked, { timeout: 30_000 }).toBe(true)

  command.child.kill("SIGINT")
  await command.ended
  expect(await texts()).toEqual(["n1", "n2", "n3", "after", "timeout", "too-large"])
})

it("names both functions whose migrations for one database have the same name", async () => {
  const filesOf = (name: string, prefix = "") => ({
    [`${prefix}function.json`]: JSON.stringify({ sql: { DB: "common" } }),
    [`${prefix}index.js`]: handler,
    [`${prefix}migrations/0001.sql`]: `CREATE TABLE ${name} (id)`
  })
  const project = site.write("pair", {
    "shoal.json": JSON.stringify({ name: "pair", functions: ["posts", "users"] }),
    ...filesOf("posts", "posts/"),
    ...filesOf("users", "users/")
  })
  const clash = "users and posts share sql.common, and each has a different migration 0001.sql"
  expect(await fail("deploy", project)).toContain(clash)

  await deploy(site.write("posts", filesOf("posts")))
  const error = await fail("deploy", site.write("users", filesOf("users")))
  expect(error).toContain(clash)
  expect(error).not.toContain("--mark-applied")
})

it("guards the renamed key-value binding of a single function", async () => {
  const write = (kv: object) => site.write("keys", { "function.json": JSON.stringify({ kv }), "index.js": handler })
  await deploy(write(["OLD"]))
  await site.run("kv", "put", "keys/OLD", "key", "value")
  expect(await fail("deploy", write(["NEW"]))).toContain(`"kv": { "NEW": "./OLD" }`)
  await deploy(write({ NEW: "./OLD" }))
  await site.run("deploy", write(["NEW"]), "--start-empty")
})

it("guards the renamed binding of a single function", async () => {
  const write = (sql: object) => site.write("single", { "function.json": JSON.stringify({ sql }), "index.js": handler })
  await deploy(write(["DB"]))
  await site.run("sql", "query", "single", "CREATE TABLE kept (id)")
  expect(await fail("deploy", write(["MAIN"]))).toContain(`"sql": { "MAIN": "./DB" }`)
  await deploy(write({ MAIN: "./DB" }))
  expect(await site.run("sql", "query", "single", "SELECT name FROM sqlite_schema")).toContain("kept")
  expect(await fail("sql", "query", "single/sql.MAIN", "CREATE TABLE lost (id)")).toContain("no live version uses it")
})

it("imports a file with its rowids, and refuses a dump that SQLite would misread", async () => {
  {
    using file = new DatabaseSync(inFolder("auto.db"))
    file.exec("PRAGMA auto_vacuum = FULL; CREATE TABLE t (a); INSERT INTO t (rowid, a) VALUES (7, 1)")
  }
  await site.run("sql", "import", "sql.auto", inFolder("auto.db"))
  expect(await site.run("sql", "query", "sql.auto", "SELECT rowid FROM t")).toContain("7")

  Fs.writeFileSync(inFolder("returns.sql"), "-- Tables\rCREATE TABLE t (a);\r")
  expect(await fail("sql", "import", "sql.auto", inFolder("returns.sql"), "--overwrite")).toContain("CR alone")
})

it("gives a preview an empty database, guards a renamed binding, and limits a token", async () => {
  const writeShop = (sql: object) =>
    site.write("shop", {
      "shoal.json": JSON.stringify({ name: "shop", functions: ["api", "reader"] }),
      "api/function.json": JSON.stringify({ sql: { DB: "orders", ...sql } }),
      "api/index.js": handler,
      "api/migrations/DB/1.sql": "CREATE TABLE orders (id)",
      "reader/function.json": JSON.stringify({ sql: { DB: "orders" } }),
      "reader/index.js": handler
    })
  const count = (name: string) =>
    site.cluster.node("n2").json(`/function/${name}`, [["SELECT count(*) AS count FROM orders"]])
  await deploy(writeShop({ OWN: true }))
  await site.run("sql", "query", "api", "--database=DB", "INSERT INTO orders VALUES (1)")
  await site.run("sql", "query", "api/sql.OWN", "CREATE TABLE own (id)")
  const planned = await site.run("deploy", writeShop({ OWN: true }), "--preview=one", "--dry-run")
  expect(planned).toMatch(/would apply the migration 1.sql to sql.orders--one/)
  await site.run("deploy", writeShop({ OWN: true }), "--preview=one")
  expect([await count("reader"), await count("reader--one--shop")]).toEqual([[{ count: 1 }], [{ count: 0 }]])

  await site.run("remove", "--project=shop", "--preview=one", "--yes")
  expect(await site.run("kv", "list")).not.toContain("--one--")

  expect(await fail("deploy", writeShop({ NEW: true }))).toContain(`"sql": { "NEW": "./OWN" }`)
  await deploy(writeShop({ NEW: "./OWN" }))
  expect(await site.run("sql", "query", "api", "--database=NEW", "SELECT name FROM sqlite_schema")).toContain("own")

  const created = await site.run("token", "create", "orders", "--scope=deploy", "--namespace=sql.orders", "--json")
  const env = { SHOAL_TOKEN: JSON.parse(created).token }
  const attempt = async (name: string) => (await site.attempt(["sql", "query", name, "SELECT 1"], { env })).code
  expect([await attempt("sql.orders"), await attempt("notes/sql.DB")]).toEqual([0, 1])
  const { stderr } = await site.attempt(["deploy", write({ "0001_notes.sql": first }), "--dry-run"], { env })
  expect(stderr).toContain("the migrations of notes/sql.DB were not checked")
})
