/** SQL databases under `TestFunctions`. */
import { expect, it, onTestFinished } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { HttpRouter, HttpServerResponse } from "effect/http"
import { SqlClient, Statement } from "effect/sql"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import * as SqlDatabase from "../../../src/sdk/effect/SqlDatabase.ts"
import * as Functions from "../../../src/sdk/Functions.ts"
import * as Sql from "../../../src/sdk/sql/Sql.ts"
import * as TestFunctions from "../../../src/testing/TestFunctions.ts"
import * as Project from "../../bundler/Project.ts"

const start = async (...args: Parameters<typeof TestFunctions.start>) => {
  const functions = await TestFunctions.start(...args)
  onTestFinished(functions.close)
  return functions
}

it.each([false, true])("applies migrations, and gives SQLite the virtual time, with bundle: %s", async (bundle) => {
  const folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-sql-test-"))
  onTestFinished(() => Fs.rmSync(folder, { recursive: true }))
  Project.write(folder, {
    "function.json": JSON.stringify({ name: "notes", sql: ["DB"] }),
    "index.mjs":
      `export default async (_, { DB }) => Response.json(await DB.prepare("INSERT INTO t DEFAULT VALUES").run())`,
    "migrations/1.sql": `CREATE TABLE t (a DEFAULT CURRENT_TIMESTAMP, b DEFAULT (unixepoch('subsec') * 1000));
      CREATE INDEX by_day ON t (date(a))`
  })
  const functions = await start(folder, { bundle })
  await functions.advance("400 days")
  const now = functions.now()
  expect((await functions.fetch("notes")).status).toBe(200)
  await functions.advance("3 days")

  const select = "SELECT *, julianday('now') - julianday(b / 1000, 'unixepoch') AS age, strftime('%Y') AS year FROM t"
  expect(await functions.sql("DB").prepare(select).first()).toEqual({
    a: new Date(now).toISOString().slice(0, 19).replace("T", " "),
    b: now,
    age: expect.closeTo(3),
    year: String(new Date(functions.now()).getUTCFullYear())
  })
})

const db = Sql.open("DB")
const handler = (): Promise<Response> =>
  db.prepare("INSERT INTO t VALUES (1)").run().then(
    () => new Response("done"),
    (error: unknown) => new Response(error instanceof Sql.SqlError ? error.code : "other")
  )

it("shares a named database, keeps a private one apart, and fails on request", async () => {
  const functions = await start({
    a: { handler, sql: { DB: "shop" } },
    b: { handler, sql: { DB: "shop" } },
    c: { handler, sql: ["DB"] },
    d: { handler, kv: ["DB"] }
  })
  const call = async (name: string) => (await functions.fetch(name)).text()
  const shop = functions.sql("sql.shop")
  await shop.exec("CREATE TABLE t (a)")
  expect([await call("a"), await call("b"), await call("c")]).toEqual(["done", "done", "sql"])
  expect((await functions.fetch("d")).status).toBe(500)

  functions.failStep(1, { applied: true })
  expect([await call("a"), await call("a")]).toEqual(["unavailable", "unavailable"])
  expect(await shop.prepare("SELECT count(*) AS count FROM t").first("count")).toBe(3)
})

it.runIf("executeBatch" in Statement)("serves Effect's SQL client, with batches in place of transactions", async () => {
  const route = Effect.gen(function*() {
    const sql = yield* SqlClient.SqlClient
    yield* sql`CREATE TABLE t (user_name TEXT UNIQUE, data BLOB)`
    const insert = (name: string) => sql`INSERT INTO t VALUES (${name}, ${Uint8Array.of(1)})`
    yield* sql.batch([insert("a"), insert("b")])
    const duplicate = yield* Effect.flip(sql.batch([insert("c"), insert("a")]))
    const transaction = yield* Effect.flip(sql.withTransaction(insert("d")))
    const rows = yield* sql<{ userName: string; data: unknown }>`SELECT * FROM t`
    return yield* HttpServerResponse.json({
      reason: duplicate.reason._tag,
      advice: transaction.message,
      rows: rows.map(({ data, userName }) => [userName, data instanceof Uint8Array])
    })
  })
  const database = SqlDatabase.layer("DB", { transformResultNames: (name) => name.replace("_n", "N") })
  const app = Functions.run(
    HttpRouter.add("GET", "/", Effect.orDie(route)).pipe(HttpRouter.provideRequest(database), Layer.orDie)
  )
  const functions = await start({ app: { handler: app, sql: ["DB"] } })
  expect(await (await functions.fetch("app")).json()).toEqual({
    reason: "UniqueViolation",
    advice: expect.stringContaining("batch()"),
    rows: [["a", true], ["b", true]]
  })
})
