import assert from "node:assert/strict"
import { test } from "node:test"
import { TestFunctions } from "shoal/testing"

await test("an order takes one seat and gets its receipt, wherever its handler stops", async () => {
  for (const applied of [false, true]) {
    for (let step = 1, isReached = true; isReached; step++) {
      const receipts = new Set()
      const mail = (request) => Response.json(receipts.add(request.headers.get("idempotency-key")).size)
      const options = { bundle: true, silent: true, env: { MAIL_URL: "https://mail.example" }, fetch: mail }
      const functions = await TestFunctions.start(import.meta.dirname, options)
      await functions.kv("SHOP").put("seats", "10")

      const failure = functions.failStep(step, { applied })
      await functions.fetch("seats/orders", { method: "POST", body: `{ "id": "7", "user": "ada" }` })
      await functions.settle()
      isReached = failure.isReached
      functions.restoreStore()
      await functions.advance("10 minutes")

      const sold = await functions.kv("SHOP").get("order/7") === null ? 0 : 1
      assert.equal(sold, step === 1 && !applied ? 0 : 1)
      assert.equal(await functions.kv("SHOP").get("seats"), String(10 - sold))
      assert.equal(receipts.size, sold)
      await functions.close()
    }
  }
})
