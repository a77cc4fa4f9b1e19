/** A bank keeps writing through a killed owner, a rolling restart and a move of the store to PostgreSQL. */
import { expect, it } from "@effect/vitest"
import { setTimeout as sleep } from "node:timers/promises"
import type { Engine } from "../../../src/platform/api/KvSchemas.ts"
import { LocalPostgres } from "../../platform/jobs/store/LocalPostgres.ts"
import { ended, type Node, waitUntil } from "./LocalCluster.ts"
import * as Site from "./Site.ts"

const files = {
  "function.json": JSON.stringify({ sql: ["DB"], placement: "local" }),
  "migrations/1.sql":
    `CREATE TABLE accounts (id INTEGER PRIMARY KEY, cents); INSERT INTO accounts VALUES (0, 0), (1, 0);
    CREATE TABLE transfers (id TEXT, padding)`,
  "index.js": `export default async (request, { DB }) => {
    const id = new URL(request.url).searchParams.get("id")
    const results = await DB.batch([
      DB.prepare("UPDATE accounts SET cents = cents + 2 * id - 1"),
      DB.prepare("INSERT INTO transfers VALUES (?, randomblob(8000))").bind(id),
      DB.prepare("SELECT cents FROM accounts WHERE id = 1")
    ])
    return Response.json(results[2].results[0].cents)
  }`
}

it("applies each transfer exactly once, and fails none", async () => {
  const postgres = new LocalPostgres()
  await using stack = new AsyncDisposableStack()
  stack.defer(() => postgres.remove())
  await postgres.start()
  const env = { NODE_PATH: postgres.env["NODE_PATH"] ?? "" }
  const site = stack.adopt(await Site.start(3, { env, args: ["--isolation=required"] }), (_) => _.cluster.stop())
  const { cluster } = site
  await site.deploy("bank", files)

  const isOwner = async (node: Node) => /^shoal_sql_databases 1/m.test((await node.call("/metrics")).body)
  const owners = await Promise.all(cluster.alive.map(isOwner))
  const owner = cluster.alive[owners.indexOf(true)] ?? expect.unreachable()
  const [first = "", second = ""] = cluster.alive.filter((node) => node !== owner).map(({ name }) => name)
  let entry = cluster.node(first)
  const awaitCopies = () =>
    waitUntil("three copies", async () => {
      const { holders } = await entry.json<{ holders: ReadonlyArray<{ state: string }> }>("/system/kv")
      return holders.filter(({ state }) => state === "primary" || state === "current").length === 3
    })
  await awaitCopies()
  await waitUntil("the function arrives", async () => (await entry.call("/system/functions/bank")).status === 200)

  const balances: Array<number> = []
  const failures: Array<string> = []
  let isRunning = true
  stack.defer(() => void (isRunning = false))
  const callers = ["a", "b", "c", "d"].map(async (caller) => {
    for (let count = 0; isRunning; count++) {
      const { body, status } = await entry.call(`/function/bank?id=${caller}${count}`, { method: "POST" })
      if (status === 200) balances.push(Number(body))
      else failures.push(`${status} ${body}`)
      await sleep(10)
    }
  })
  const progress = async (): Promise<void> => {
    const goal = balances.length + 40
    await waitUntil("transfers continue", () => balances.length >= goal || failures.length > 0)
  }
  const restart = async (node: Node, signal: NodeJS.Signals): Promise<void> => {
    await progress()
    node.kill(signal)
    await ended(node)
    await progress()
    await cluster.again(node)
    await awaitCopies()
  }

  await restart(owner, "SIGKILL")
  await restart(cluster.node(owner.name), "SIGTERM")
  await restart(cluster.node(second), "SIGTERM")
  entry = cluster.node(second)
  await restart(cluster.node(first), "SIGTERM")

  await entry.json("/system/kv/move", { to: postgres.url })
  await waitUntil("the move ends", async () => (await entry.json<Engine>("/system/kv/engine")).move === null)
  expect(await entry.json("/system/kv/engine")).toMatchObject({ failure: null })
  await progress()
  isRunning = false
  await Promise.all(callers)

  expect(failures).toEqual([])
  expect(balances.sort((a, b) => a - b)).toEqual(balances.map((_, at) => at + 1))
  const audit = "SELECT count(*) AS transfers, count(DISTINCT id) AS ids FROM transfers; PRAGMA integrity_check"
  const [counts, integrity] = JSON.parse(await site.run("sql", "query", "bank", audit, "--json"))
  expect([counts.results, integrity.results]).toEqual([
    [{ transfers: balances.length, ids: balances.length }],
    [{ integrity_check: "ok" }]
  ])
})
