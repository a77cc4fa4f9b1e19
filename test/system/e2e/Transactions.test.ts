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

it("refuses a function that forbids them", async () => {
  await site.deploy("bank", files({ transactions: false }))
  expect(await call()).toContain(`remove "transactions": false`)
})

it("allows them by default", async () => {
  await site.deploy("bank", files({}))
  await expect.poll(() => call()).toBe("counted")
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

it("warns that a restore is not atomic", async () => {
  const backup = Path.join(site.cluster.folder, "backup.tar")
  await site.run("backup", backup)
  await site.run("remove", "bank")
  expect(await stderrOf("restore", backup)).toContain("bank/BANK will be restored key by key")
  await expect.poll(() => call()).toBe("counted")
})

it("continues without the tiebreaker only after a recovery", async () => {
  const { tiebreaker } = JSON.parse(await site.run("kv", "status", "--json"))
  const survivor = site.cluster.node(tiebreaker === "n1" ? "n2" : "n1")
  const server = `--server=${survivor.http}`
  site.cluster.node(tiebreaker).kill("SIGKILL")
  // Until the node has been declared dead, the advice is to wait, and a recovery is refused.
  await expect.poll(() => stderrOf("forget", tiebreaker, server), { interval: 1000 })
    .toMatch(/behind a network failure.*shoal kv recover --accept-loss/)

  expect(await stderrOf("kv", "recover", "--accept-loss", server)).toContain(`keeps the copy on ${survivor.name}`)
  await site.run("forget", tiebreaker, server)
  await expect.poll(async () => (await survivor.call("/function/bank")).body).toBe("counted")
})
