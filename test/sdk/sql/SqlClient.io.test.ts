import { expect, it } from "@effect/vitest"
import { SqlClient } from "../../../src/sdk/sql/SqlClient.ts"
import * as KvWorld from "../../runtime/gateway/kv/KvWorld.ts"

it("holds a query only behind a write to its own database, and keeps the order", async () => {
  const seen: Array<string> = []
  const slow = Promise.withResolvers<void>()
  await using world = await KvWorld.make({
    query: async ({ body }) => {
      const [[sql]] = JSON.parse(Buffer.from(body).toString())
      seen.push(sql)
      if (sql.endsWith("slow")) await slow.promise
      return { _tag: "Done", seq: 0, value: Buffer.from(`{"result":[{"count":1}]}`) }
    }
  })
  const client = new SqlClient(await world.instance("app", { DB: "./sql.DB", OTHER: "./sql.OTHER" }))
  const db = client.open("DB")

  const running = [db.exec("SELECT slow")]
  await expect.poll(() => seen).toContain("SELECT slow")
  await db.exec("SELECT quick")
  running.push(db.exec("INSERT slow"))
  await expect.poll(() => seen).toContain("INSERT slow")
  running.push(db.exec("INSERT held"), db.exec("SELECT held"))
  await client.open("OTHER").exec("INSERT elsewhere")
  expect(seen.slice(3)).toEqual(["INSERT elsewhere"])

  slow.resolve()
  await Promise.all(running)
  expect(seen.slice(4)).toEqual(["INSERT held", "SELECT held"])
})

it("never sends the queries behind a write that an outage has ended", async () => {
  const seen: Array<string> = []
  const outage = Promise.withResolvers<void>()
  await using world = await KvWorld.make({
    query: async ({ body }) => {
      seen.push(JSON.parse(Buffer.from(body).toString())[0][0])
      await outage.promise
      return { _tag: "Failure", reason: "unavailable", message: "no owner responds" }
    }
  })
  const db = new SqlClient(await world.instance("app", { DB: "./sql.DB" })).open("DB")
  const run = (sql: string) => db.exec(sql).catch(({ code }) => code)

  const first = run("INSERT first")
  await expect.poll(() => seen).toEqual(["INSERT first"])
  const held = run("INSERT held")
  outage.resolve()
  expect([await first, await held, seen]).toEqual(["unavailable", "overloaded", ["INSERT first"]])
})
