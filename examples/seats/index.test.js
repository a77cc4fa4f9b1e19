import assert from "node:assert/strict"
import { afterEach, beforeEach, test } from "node:test"
import { TestFunctions } from "shoal/testing"

const options = { bundle: true, silent: true, env: { MAIL_URL: "https://mail.example" }, fetch: () => new Response() }

let functions
beforeEach(async () => {
  functions = await TestFunctions.start(import.meta.dirname, options)
  await functions.kv("SHOP").put("seats", "25")
})
afterEach(() => functions.close())

const post = (path, body) => functions.fetch(`seats/${path}`, { method: "POST", body: JSON.stringify(body) })
const statuses = async (responses) => (await Promise.all(responses)).map(({ status }) => status).sort((a, b) => a - b)

await test("one of two users gets an address", async () => {
  const users = [{ id: "1", email: "ada@example.com" }, { id: "2", email: "Ada@example.com" }]
  assert.deepEqual(await statuses(users.map((user) => post("users", user))), [201, 409])
})

await test("no seat is sold twice", async () => {
  const sold = await statuses(Array.from({ length: 40 }, (_, i) => post("orders", { id: String(i), user: "ada" })))
  assert.equal(sold.filter((status) => status === 200).length, 25)
})

await test("a retry after a lost response takes no second seat", async () => {
  functions.failStep(1, { applied: true, once: true })
  assert.equal((await post("orders", { id: "1", user: "ada" })).ok, false)
  assert.equal((await post("orders", { id: "1", user: "ada" })).ok, true)
  assert.equal(await functions.kv("SHOP").get("seats"), "24")
})

await test("a user's orders are listed from the latest", async () => {
  for (let i = 0; i < 22; i++) {
    await post("orders", { id: String(i), user: i === 21 ? "ada/2" : "ada" })
    await functions.advance("1 second")
  }
  const list = async (query) => (await functions.fetch(`seats/orders?user=ada${query}`)).json()
  const { cursor, orders } = await list("")
  assert.deepEqual([orders.length, orders[0].id], [20, "20"])
  assert.deepEqual((await list(`&cursor=${cursor}`)).orders.map(({ id }) => id), ["0"])
})
