import { afterAll, beforeAll, describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import Pg from "pg"
import * as Routes from "../../../../src/platform/admin/KvEngineRoutes.ts"
import { LocalPostgres, password } from "../../jobs/store/LocalPostgres.ts"
import * as KvNode from "./KvNode.ts"

const postgres = new LocalPostgres()
beforeAll(() => postgres.start())
afterAll(() => postgres.remove())

const sql = async (text: string) => {
  const client = new Pg.Client(postgres.url)
  await client.connect()
  return client.query(text).then(({ rows }) => rows).finally(() => client.end())
}

const dropAll = () => sql("DROP SCHEMA public CASCADE; CREATE SCHEMA public")

const start = async () => {
  await dropAll()
  const node = await KvNode.start()
  await node.in("a").put("kept", "1", { metadata: "[1]", ttlMs: 3_600_000 })
  return node
}

const refusal = async <A, E>(node: KvNode.KvNode, request: Effect.Effect<A, E, KvNode.Services>) =>
  JSON.stringify(await node.run(Effect.flip(request)))

describe("a move", () => {
  it("carries values, deletions and receipts there and back, and keeps the source until it is pruned", async () => {
    await using node = await start()
    const { increment, put, remove, scan } = node.in("a")
    await Promise.all([
      put("large\0", "x".repeat(700_000)),
      put("gone", ""),
      increment("n", { idempotencyKey: "once" })
    ])
    const before = await scan()
    expect(await node.move(postgres.url)).toMatchObject({ name: "postgres", hasLeftover: true })
    expect(await scan()).toEqual(before)
    await postgres.stop()
    const [removed] = await Promise.all([remove("gone"), postgres.start()])
    expect(removed._tag).toBe("Written")
    await sql("TRUNCATE shoal_kv_usage")
    expect(await node.move("embedded")).toMatchObject({ name: "embedded", failure: null })
    expect(await increment("n", { idempotencyKey: "once" })).toMatchObject({ count: 1 })
    expect(await node.run(Routes.prune)).toEqual({ deleted: 3, isDone: true })
    expect(await sql("SELECT FROM shoal_kv WHERE path > 'a' UNION ALL SELECT FROM shoal_kv_parts")).toEqual([])
    expect(await scan()).toEqual(before.slice(1))
  })

  it("is undone if it is canceled, or if the copy differs", async () => {
    await using node = await start()
    await node.move(postgres.url)
    await node.move("embedded")
    await sql(`CREATE FUNCTION spoil() RETURNS trigger AS 'BEGIN NEW.metadata = NULL; RETURN NEW; END' LANGUAGE plpgsql;
      CREATE TRIGGER spoil BEFORE INSERT ON shoal_kv FOR EACH ROW EXECUTE FUNCTION spoil()`)
    await node.run(Effect.andThen(Routes.move({ to: postgres.url }), Routes.cancel))
    expect(await node.settle()).toMatchObject({ name: "embedded", failure: "it was canceled" })
    expect(await node.move(postgres.url)).toMatchObject({
      name: "embedded",
      failure: "the copy differs from its source"
    })
    expect(await node.in("a").increment("kept")).toMatchObject({ count: 2 })
  })

  it("never overwrites another cluster's store, which only an empty cluster can connect to", async () => {
    await using first = await start()
    await first.move(postgres.url)
    await using node = await KvNode.start()
    await node.in("b").put("own", "")
    const wrong = await refusal(node, Routes.move({ to: postgres.url.replace(password, "tr0ub4dor") }))
    expect([wrong.includes("password authentication failed"), wrong.includes("tr0ub4dor")]).toEqual([true, false])
    expect(await refusal(node, Routes.move({ to: postgres.url }))).toContain("already has a key-value store")
    expect(await refusal(node, Routes.connect(postgres.url))).toContain("the embedded store has keys")
    await node.in("b").remove("own")
    await node.run(Routes.connect(postgres.url))
    await node.move("embedded")
    expect(await node.in("a").get("kept")).toMatchObject({ value: "1" })
  })

  it("connects to a source that was left frozen, but not to a separate copy", async () => {
    await using first = await start()
    await first.move(postgres.url)
    const copies = ["", "_parts", "_usage", "_state"].map((suffix) => `shoal_kv${suffix}`)
      .map((name) => `CREATE TABLE copy.${name} (LIKE ${name} INCLUDING ALL); INSERT INTO copy.${name} TABLE ${name};`)
    await sql(`CREATE SCHEMA copy; ${copies.join("")}`)
    expect(await refusal(first, Routes.connect(`${postgres.url}?options=-csearch_path%3Dcopy`))).toContain(
      "separate copy"
    )
    await sql("ALTER SCHEMA public RENAME TO hidden")
    expect(await refusal(first, Routes.connect(`${postgres.url}?options=-csearch_path%3Dcopy`))).toContain(
      "--accept-loss"
    )
    await sql("ALTER SCHEMA hidden RENAME TO public")
    await first.run(Routes.connect(`${postgres.url}?sslmode=disable`))
    await sql("UPDATE shoal_kv SET value = replace(encode(value, 'escape'), 'open', 'frozen')::bytea")
    await using node = await KvNode.start()
    await node.run(Routes.connect(postgres.url))
    expect(await node.in("a").increment("kept")).toMatchObject({ count: 2 })
  })

  it("leaves a copy to return to if the database is lost", async () => {
    await using node = await start()
    await node.move(postgres.url)
    const abandon = Routes.move({ to: "embedded", acceptLoss: true })
    expect(await refusal(node, abandon)).toContain("still available")
    await dropAll()
    expect(await node.in("a").get("kept")).toMatchObject({ message: expect.stringContaining("tables are missing") })
    expect(await refusal(node, Routes.prune)).toContain("may be needed")
    await node.run(abandon)
    expect(await node.in("a").increment("kept")).toMatchObject({ count: 2 })
  })
})
