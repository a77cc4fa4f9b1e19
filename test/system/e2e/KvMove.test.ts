/** Moves the key-value store to PostgreSQL and back on real nodes, under traffic, and crashes the master each time. */
import { expect, it } from "@effect/vitest"
import { setTimeout as sleep } from "node:timers/promises"
import type { Engine } from "../../../src/platform/api/KvSchemas.ts"
import { LocalPostgres, password } from "../../platform/jobs/store/LocalPostgres.ts"
import { adminHeaders, ended, LocalCluster, shoal, waitUntil } from "./LocalCluster.ts"

const keys = 20_000
const handler = `export default { async fetch(request, { KV }) {
  const [, task, id] = new URL(request.url).pathname.split("/")
  if (task === "add") return Response.json(await KV.increment("count", 1, { idempotencyKey: id }))
  if (task === "fill") await Promise.all(Array.from({ length: 200 }, (_, i) => KV.put(id + "." + i, "x".repeat(1000))))
  return new Response(await KV.get("count"))
} }`

it("keeps a counter exact, and reads fresh", async () => {
  const postgres = new LocalPostgres()
  await using stack = new AsyncDisposableStack()
  stack.defer(() => postgres.remove())
  await postgres.start()
  const env = {
    SHOAL_KEY: Buffer.alloc(32, postgres.url).toString("base64"),
    NODE_PATH: postgres.env["NODE_PATH"] ?? ""
  }
  const headers = adminHeaders(env.SHOAL_KEY)
  const cluster = stack.adopt(await LocalCluster.start(2, { env, headers }), (_) => _.stop())
  // The youngest node never becomes the master that is crashed.
  const node = await cluster.add("n3")
  const cli = (...args: Array<string>) =>
    shoal(args, { env: { ...env, SHOAL_SERVER: node.http, SHOAL_KV_DATABASE: postgres.url }, timeoutMs: 300_000 })
  const call = (path: string) => node.call(`/function/app/${path}`)
  const body = JSON.stringify({ service: "app", bundle: btoa(handler), options: { kv: { KV: true } } })
  await cluster.settled(3)
  expect((await node.call("/system/functions", { method: "POST", body })).status).toBe(200)
  for (let i = 0; i < keys / 200; i++) expect((await call(`fill/${i}`)).status).toBe(200)

  const counts: Array<number> = []
  let staleReads = 0
  let isRunning = true
  stack.defer(() => void (isRunning = false))
  const callers = ["a", "b", "c"].map(async (caller) => {
    for (let id = 0, isDone = true; isRunning || !isDone; id += Number(isDone)) {
      const added = await call(`add/${caller}${id}`)
      isDone = added.status === 200
      if (isDone) counts.push(Number(added.body))
      const { length } = counts
      const read = await call("read")
      if (read.status === 200 && Number(read.body) < length) staleReads++
      await sleep(20)
    }
  })

  for (const engine of ["postgres", "embedded"]) {
    const master = cluster.node(await cluster.settled(3))
    await waitUntil(
      "three copies",
      async () => (await cli("kv", "status", "--json")).stdout.split("current").length === 3
    )
    const moving = cli("kv", "move", engine)
    await waitUntil(
      "the copy has begun",
      async () => (await node.json<Engine>("/system/kv/engine")).move?.keys || false
    )
    expect((await call("read")).status).toBe(200)
    master.kill("SIGKILL")
    await ended(master)
    expect(await moving).toMatchObject({ code: 0, stderr: "" })
    expect(cluster.alive.map(({ stderr }) => stderr).join()).toMatch(new RegExp(`moved the key-value store.*${engine}`))
    await cluster.add(master.name)
    const target = counts.length + 20
    await waitUntil("writes continue", () => counts.length > target)
  }
  isRunning = false
  await Promise.all(callers)
  expect(counts.sort((a, b) => a - b)).toEqual(counts.map((_, i) => i + 1))
  expect([(await call("read")).body, staleReads]).toEqual([`${counts.length}`, 0])
  expect(await node.json("/system/kv/namespaces")).toMatchObject({ namespaces: [{ keys: keys + 1 }] })
  expect(cluster.nodes.map(({ stderr }) => stderr).join()).not.toContain(password)
  for (const name of ["n1", "n2"]) cluster.node(name).kill("SIGTERM")
  await waitUntil("the others have left", () => cluster.alive.length === 1)
  expect((await cli("leave")).stderr).toContain("n3 has the last copy of the key-value store")
}, 600_000)
