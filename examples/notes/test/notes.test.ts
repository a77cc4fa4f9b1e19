import assert from "node:assert/strict"
import { test, type TestContext } from "node:test"
import { TestFunctions } from "shoal/testing"
import settings from "../function.json" with { type: "json" }

const env = { BETTER_AUTH_SECRET: crypto.randomUUID(), MAIL_URL: "https://mail.example" }

// Starts the app with an empty database. `mail` plays the mail service.
const start = async (t: TestContext, mail?: (request: Request) => Promise<Response>) => {
  const options = { bundle: true, silent: true, env, fetch: mail }
  const functions = await TestFunctions.start(new URL("..", import.meta.url), options)
  t.after(functions.close)

  const send = (cookie: string, method: string, path: string, body?: object) =>
    functions.fetch(`${settings.name}/api${path}`, {
      method,
      headers: { cookie, origin: "http://shoal.invalid", "content-type": "application/json" },
      body: JSON.stringify(body)
    })

  const signUp = async (email: string) => {
    await functions.advance("1 minute") // better-auth limits the rate of sign-ups
    const response = await send("", "POST", "/auth/sign-up/email", { email, name: email, password: "a long password" })
    assert.equal(response.status, 200)
    const cookie = response.headers.getSetCookie().map((line) => line.split(";")[0]).join("; ")
    const call = (method: string, path: string, body?: object) => send(cookie, method, path, body)
    const list = async (q = "") => {
      const notes = await (await call("GET", `/notes?q=${encodeURIComponent(q)}`)).json() as Array<{ text: string }>
      return notes.map(({ text }) => text)
    }
    return { call, list }
  }
  return { functions, send, signUp }
}

await test("keeps each user's notes private", async (t) => {
  const { send, signUp } = await start(t)
  const [ada, bob] = [await signUp("ada@example.com"), await signUp("bob@example.com")]
  const note = `/notes/${crypto.randomUUID()}`
  await ada.call("PUT", note, { text: "Buy milk" })

  assert.equal((await send("", "GET", "/notes")).status, 401)
  assert.equal((await bob.call("PUT", note, { text: "Buy beer" })).status, 404)
  assert.equal((await bob.call("POST", `${note}/reminders`, { at: new Date() })).status, 404)
  assert.deepEqual([await bob.list(), await bob.list("milk"), await ada.list()], [[], [], ["Buy milk"]])
})

await test("finds a note by its current words", async (t) => {
  const ada = await (await start(t)).signUp("ada@example.com")
  const note = `/notes/${crypto.randomUUID()}`
  await ada.call("PUT", note, { text: "Buy milk" })
  await ada.call("PUT", note, { text: "Buy crème fraîche" })
  await ada.call("PUT", `/notes/${crypto.randomUUID()}`, { text: "東京で牛乳を買う" })

  assert.deepEqual(await ada.list("fra CREME"), ["Buy crème fraîche"])
  assert.deepEqual(await ada.list("牛乳"), ["東京で牛乳を買う"])
  assert.deepEqual([await ada.list("milk"), await ada.list("%")], [[], []])
})

await test("tells an open page about a change", async (t) => {
  const ada = await (await start(t)).signUp("ada@example.com")
  const events = (await ada.call("GET", "/changes")).body?.pipeThrough(new TextDecoderStream()).getReader()
  assert.equal((await events?.read())?.value, "data: 0\n\n")

  await ada.call("PUT", `/notes/${crypto.randomUUID()}`, { text: "Buy milk" })
  assert.equal((await events?.read())?.value, "data: 1\n\n")
  await events?.cancel()
})

await test("sends a reminder once, although the mail service is down for a day", async (t) => {
  const mails: Array<unknown> = []
  let isDown = false
  const { functions, signUp } = await start(t, async (request) => {
    if (isDown) return new Response(null, { status: 503 })
    mails.push(await request.json())
    return new Response(null, { status: 204 })
  })
  const ada = await signUp("ada@example.com")
  const note = `/notes/${crypto.randomUUID()}`
  await ada.call("PUT", note, { text: "Buy milk" })
  const at = new Date(functions.now() + 86_400_000)
  for (const _ of [1, 2]) assert.equal((await ada.call("POST", `${note}/reminders`, { at })).status, 204)

  await functions.advance("23 hours")
  assert.deepEqual(mails, [])

  isDown = true
  await functions.advance("1 day")
  isDown = false
  await functions.advance("2 days")
  assert.deepEqual(mails, [{ to: "ada@example.com", text: "Buy milk" }])
})

await test("empties the trash after 30 days", async (t) => {
  const { functions, signUp } = await start(t)
  const ada = await signUp("ada@example.com")
  await ada.call("PUT", `/notes/${crypto.randomUUID()}`, { text: "Keep" })
  await ada.call("PUT", `/notes/${crypto.randomUUID()}`, { text: "Drop", isTrashed: true })
  const stored = async () => (await functions.sql("DB").prepare("SELECT text FROM notes").raw()).flat()

  await functions.advance("29 days")
  assert.deepEqual(await stored(), ["Keep", "Drop"])
  await functions.advance("2 days")
  assert.deepEqual(await stored(), ["Keep"])
})
