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

describe("a store in PostgreSQL", () => {
  it("rewrites no row with every batch, so that an open snapshot does not slow it down", async () => {
    await using node = await start()
    await node.move(postgres.url)
    const watch = ([table, key]: ReadonlyArray<string>) => `CREATE FUNCTION ${key}_seen() RETURNS trigger
        AS 'BEGIN INSERT INTO updates VALUES (NEW.${key}::text); RETURN NEW; END' LANGUAGE plpgsql;
      CREATE TRIGGER seen AFTER UPDATE ON ${table} FOR EACH ROW EXECUTE FUNCTION ${key}_seen();`
    const tables = [["shoal_kv", "path"], ["shoal_kv_usage", "namespace"], ["shoal_kv_state", "format"]]
    await sql(`CREATE TABLE updates (key text); ${tables.map(watch).join("")}`)

    const results = new Set<string>()
    for (let key = 1000; key < 1400; key++) results.add(JSON.stringify(await node.in("b").put(`${key}`, "")))
    expect(results.size).toBe(400)
    const [{ count }] = await sql("SELECT count(*)::integer FROM updates GROUP BY key ORDER BY 1 DESC")
    expect(count).toBeLessThanOrEqual(128)

    const usage = { namespace: "b", keys: 400, bytes: 28_000 }
    expect(await node.run(node.kv.namespaces)).toContainEqual(usage)
    const folded = "SELECT namespace, keys::integer, bytes::integer FROM shoal_kv_usage WHERE namespace LIKE 'b%'"
    await expect.poll(() => sql(folded)).toEqual([usage])
  })

  it("names the grant that a user lacks, and takes sslrootcert=system as a demand for TLS", async () => {
    await using node = await start()
    await sql(`CREATE ROLE guest LOGIN PASSWORD '${password}'; GRANT USAGE ON SCHEMA public TO guest`)
    expect(await refusal(node, Routes.move({ to: postgres.url.replace("shoal:", "guest:") })))
      .toMatch(/^(?=.*engine-conflict).*GRANT USAGE, CREATE ON SCHEMA public/)
    expect(await refusal(node, Routes.move({ to: `${postgres.url}?sslrootcert=system` }))).toContain("not support SSL")
  })

  it("reports a read-only database, and sends a waiting write to the new URL", async () => {
    await using node = await start()
    await sql(`CREATE ROLE former SUPERUSER LOGIN PASSWORD '${password}'`)
    await node.move(postgres.url.replace("shoal:", "former:"))
    await sql("ALTER ROLE former SET default_transaction_read_only = on")
    await sql("SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE usename = 'former'")
    await expect.poll(async () => (await node.run(Routes.describe)).obstacle).toContain("read-only")

    const [result] = await Promise.all([node.in("a").increment("kept"), node.run(Routes.connect(postgres.url))])
    expect(result).toMatchObject({ count: 2 })
  })
})
