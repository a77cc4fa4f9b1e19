/** Runs the functions in the README and in the guides to data, as they are printed. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import { execFile } from "node:child_process"
import { createHmac } from "node:crypto"
import * as Path from "node:path"
import { promisify } from "node:util"
import { root } from "../../../src/build/docs/Repository.ts"
import { blockOf } from "../../docs/CodeBlocks.ts"
import * as Site from "./Site.ts"

let site: Site.Site
beforeAll(async () => void (site = await Site.start(3, { args: ["--isolation=required"] })))
afterAll(() => site?.cluster.stop())

it.each([
  ["readme", "README.md", "// visits.js", "--kv=STATS"],
  ["store", "docs/functions/data.md", "--kv STATS", "--kv=STATS"],
  ["volume", "docs/functions/data.md", "--volume data", "--volume=data"]
])("counts visits through every node, with the %s example", async (name, page, text, flag) => {
  await site.run(
    "deploy",
    `${site.write(name, { "visits.js": blockOf(page, text) })}/visits.js`,
    `--name=${name}`,
    flag
  )
  for (const [at, node] of site.cluster.nodes.entries()) {
    expect((await node.call(`/function/${name}`)).body).toMatch(new RegExp(`^(Visit )?${at + 1}\n?$`))
  }
})

it("counts each signed donation once", async () => {
  await site.attempt(["secret", "set", "WEBHOOK_SECRET"], { input: "right-secret" })
  await site.run("deploy", Path.join(root, "examples/donations"), "--domain=donations.site.test")
  const url = `${site.cluster.node("n1").http}/function/donations`
  const script = blockOf("docs/getting-started/first-app.md", "openssl dgst")
  const send = async (secret: string) =>
    (await promisify(execFile)("sh", ["-c", script], { env: { PATH: process.env["PATH"], url, secret } })).stdout.trim()
  expect(await Promise.all(["wrong", "right-secret", "right-secret"].map(send))).toEqual([
    "Invalid signature",
    "Accepted",
    "Accepted"
  ])
  expect((await fetch(url, { method: "POST", headers: { "x-shoal-attempt": "1" }, body: "{}" })).status).toBe(401)
  const mistakes = [{ cents: "500" }, { cents: -1 }, { id: {} }, { id: 2 ** 53 }, { id: "d".repeat(600) }, { name: {} }]
  for (const body of ["nope", ...mistakes.map((each) => JSON.stringify({ id: "d3", cents: 500, ...each }))]) {
    const headers = { "x-signature": createHmac("sha256", "right-secret").update(body).digest("hex") }
    expect((await fetch(url, { method: "POST", headers, body })).status).toBe(422)
  }
  const unsigned = { method: "POST", body: `{"id":"d2","cents":1}` }
  const job = await fetch(url.replace("/function/", "/async-function/"), unsigned)
  await expect.poll(() => site.run("jobs", "show", job.headers.get("x-call-id") ?? "")).toMatch(/\b401\b/)
  await expect.poll(async () => (await site.run("logs", "donations")).match(/recorded donation d1/g)?.length).toBe(2)
  await site.run("schedules", "run", "donations")
  await site.expectEverywhere("donations", "/", `{"count":1,"cents":500}`)
})
