import assert from "node:assert/strict"
import { createHmac } from "node:crypto"
import { test } from "node:test"
import { TestFunctions } from "shoal/testing"

await test("counts a donation once, through an outage and a repeated job", async (t) => {
  const functions = await TestFunctions.start(import.meta.dirname, { bundle: true, env: { WEBHOOK_SECRET: "test" }, silent: true })
  t.after(functions.close)

  const body = JSON.stringify({ id: "d1", cents: 500 })
  const headers = { "x-signature": createHmac("sha256", "test").update(body).digest("hex") }
  assert.equal((await functions.fetch("donations", { method: "POST", body })).status, 401)
  assert.equal((await functions.fetch("donations", { method: "POST", body, headers })).status, 202)

  functions.failStore({ times: 2 })
  await functions.advance("1 minute")
  const [job] = functions.jobs({ state: "succeeded" })
  assert.equal(job.attempts, 3)

  await functions.redeliver(job.id)
  await functions.advance("5 minutes")
  assert.deepEqual(await (await functions.fetch("donations")).json(), { count: 1, cents: 500 })
})
