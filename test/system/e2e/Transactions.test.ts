/** Transactions on real nodes, from their deploy to their restore. The tests run in order. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import * as Path from "node:path"
import * as Site from "./Site.ts"

const code = `export default async (request, env) => {
  if (request.method === "POST") {
    const init = { method: "POST", headers: { authorization: "Bearer " + process.env.SHOAL_KV_TOKEN } }
    const response = await fetch(process.env.SHOAL_KV_URL + "/BANK", { ...init, body: await request.text() })
    return Response.json([response.status, response.status === 204 ? null : await response.json()])
  }
  const count = async (tx) => {
    tx.put("count", String(Number(await tx.get("count")) + 1))
    return "counted"
  }
  return new Response(await env.BANK.transaction(count).catch(({ message }) => message))
}`
const files = (settings: object) => ({
  "index.js": code,
  "function.json": JSON.stringify({ kv: ["BANK"], ...settings })
})

let site: Site.Site
const call = async (init?: { method: string; body: string }) =>
  (await site.cluster.node("n2").call("/function/bank", init)).body
const stderrOf = async (...args: ReadonlyArray<string>) => (await site.attempt(args)).stderr

beforeAll(async () => void (site = await Site.start(2, { args: ["--isolation=required"] })))
afterAll(() => site?.cluster.stop())

it("refuses a function that has not asked for them", async () => {
  await site.deploy("bank", files({}))
  expect(await call()).toContain(`set "transactions": true`)
})

it("turns the tiebreaker on, and keeps it on", async () => {
  expect(await stderrOf("deploy", site.write("bank", files({ transactions: true })))).toContain("tiebreaker")
  await expect.poll(() => call()).toBe("counted")
  expect(await stderrOf("kv", "tiebreaker", "off")).toContain("the transactions of bank")
})

it("commits over HTTP, and names the check that failed", async () => {
  const post = async (...keys: ReadonlyArray<string>) => {
    const commit = { checks: keys.map((key) => ({ key, version: null })), writes: [{ op: "increment", key: "sold" }] }
    return JSON.parse(await call({ method: "POST", body: JSON.stringify(commit) }))
  }
  expect(await post("free", "count")).toMatchObject([412, { code: "condition-failed", check: 1 }])
  expect(await post("free")).toEqual([204, null])
  expect(await site.run("kv", "get", "bank/BANK", "sold")).toBe("1")
})

it("turns the tiebreaker on again for a rollback and for a restore", async () => {
  const backup = Path.join(site.cluster.folder, "backup.tar")
  await site.run("backup", backup)
  await site.run("deploy", site.write("bank", files({ transactions: false })))
  await site.run("kv", "tiebreaker", "off")
  await site.run("rollback", "bank")
  await expect.poll(() => call()).toBe("counted")

  await site.run("remove", "bank")
  await site.run("kv", "tiebreaker", "off")
  expect(await stderrOf("restore", backup)).toContain("bank/BANK will be restored key by key")
  await expect.poll(() => call()).toBe("counted")
})

it("warns that a forgotten holder must have stopped", async () => {
  site.cluster.node("n1").kill("SIGKILL")
  await expect.poll(() => stderrOf("forget", "n1"), { interval: 1000 })
    .toContain("the transactions of bank may not be atomic if n1 still runs")
  await expect.poll(() => call()).toBe("counted")
})
