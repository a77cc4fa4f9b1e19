import assert from "node:assert/strict"
import { afterEach, beforeEach, test } from "node:test"
import { promisify } from "node:util"
import { TestFunctions } from "shoal/testing"
import { makeStore } from "./store.js"

let functions
beforeEach(async () => functions = await TestFunctions.start(import.meta.dirname, { bundle: true, env: { SESSION_SECRET: "test" } }))
afterEach(() => functions.close())

const login = () => functions.fetch("sessions/login", { method: "POST" })

await test("a session lasts an hour from its last use", async () => {
  const headers = { cookie: (await login()).headers.get("set-cookie").split(";")[0] }
  for (const [minutes, status] of [[50, 200], [50, 200], [50, 200], [61, 401]]) {
    await functions.advance(`${minutes} minutes`)
    assert.equal((await functions.fetch("sessions/visits", { headers })).status, status)
  }
})

await test("a slow request cannot undo a logout", async () => {
  const store = makeStore(functions.kv("SESSIONS"))
  await promisify(store.set)("id", { cookie: {} })
  await promisify(store.destroy)("id")
  for (const cookie of [{ expires: new Date(0) }, {}]) {
    for (const save of [store.touch, store.set]) await promisify(save)("id", { cookie })
    await functions.advance("1 minute")
  }
  assert.equal(await promisify(store.get)("id"), null)
})

await test("ten of sixty concurrent logins are admitted", async () => {
  const responses = await Promise.all(Array.from({ length: 60 }, login))
  assert.equal(responses.filter(({ ok }) => ok).length, 10)

  await functions.advance((await login()).headers.get("retry-after") * 1000)
  assert.equal((await login()).status, 204)
})
