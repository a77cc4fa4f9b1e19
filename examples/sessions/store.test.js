// Runs each case on express-session's own store too, which defines the expected behavior.
import express from "express"
import session from "express-session"
import assert from "node:assert/strict"
import { test } from "node:test"
import { Kv } from "shoal/kv"
import { TestFunctions } from "shoal/testing"
import { makeStore } from "./store.js"

const hour = 3_600_000

// A step waits, sends a request, and expects a number of logins. Only `/login` changes the session's data.
const cases = {
  "a cookie without a lifetime lasts": {
    steps: [[0, "login", 1], [5 * hour, "read", 1]]
  },
  "expires = false lasts": {
    cookie: { maxAge: 2000 },
    change: (cookie) => cookie.expires = false,
    steps: [[0, "login?change", 1], [5 * hour, "read", 1], [5 * hour, "read", 1]]
  },
  "expires = null lasts": {
    cookie: { maxAge: 2000 },
    change: (cookie) => cookie.expires = null,
    steps: [[0, "login?change", 1], [5 * hour, "login", 2], [5 * hour, "read", 2]]
  },
  "a lifetime of a few milliseconds ends on time": {
    cookie: { maxAge: 5 },
    steps: [[0, "login", 1], [20, "read", 0]]
  },
  "each request renews the lifetime": {
    cookie: { maxAge: 2000 },
    steps: [[0, "login", 1], [1500, "read", 1], [1500, "read", 1], [2001, "read", 0]]
  },
  "a lifetime can grow beyond 32 bits": {
    cookie: { maxAge: 2000 },
    change: (cookie) => cookie.maxAge = 3e9,
    steps: [[0, "login", 1], [0, "login?change", 2], [3e9 - 1000, "read", 2], [3e9 + 1000, "read", 0]]
  },
  "a date sets the lifetime": {
    change: (cookie) => cookie.expires = new Date(Date.now() + hour),
    steps: [[0, "login?change", 1], [hour - 1000, "read", 1], [hour + 1000, "read", 0]]
  },
  "a date in the past ends the session": {
    change: (cookie) => cookie.expires = new Date(0),
    steps: [[0, "login", 1], [0, "login?change", 2], [20, "read", 0]]
  },
  "the last possible date is accepted": {
    change: (cookie) => cookie.expires = new Date(8.63e15),
    steps: [[0, "login?change", 1], [48 * hour, "read", 1]]
  },
  "a change to the cookie alone is kept": {
    cookie: { maxAge: 2000 },
    change: (cookie) => cookie.maxAge = hour,
    steps: [[0, "login", 1], [0, "read?change", 1], [hour / 2, "read", 1], [hour / 2, "read", 1]]
  }
}

const stores = { "the recipe": () => makeStore(Kv.open("SESSIONS")), "MemoryStore": () => new session.MemoryStore() }

const makeApp = (store, { change, cookie }) =>
  express()
    .use(session({ store, cookie, secret: "test", resave: false, saveUninitialized: false }))
    .use((req, res) => {
      if (req.path === "/login") req.session.logins = (req.session.logins ?? 0) + 1
      if ("change" in req.query) change(req.session.cookie)
      res.json(req.session.logins ?? 0)
    })

for (const [name, example] of Object.entries(cases)) {
  await test(name, async (t) => {
    for (const [storeName, openStore] of Object.entries(stores)) {
      const functions = await TestFunctions.start({ app: { handler: makeApp(openStore(), example), kv: ["SESSIONS"] } })
      t.after(() => functions.close())

      const headers = {}
      for (const [index, [waitMs, path, logins]] of example.steps.entries()) {
        await functions.advance(waitMs)
        const response = await functions.fetch(`app/${path}`, { headers })
        headers.cookie ??= response.headers.get("set-cookie").split(";")[0]
        assert.equal(await response.json(), logins, `step ${index + 1} with ${storeName}`)
      }
    }
  })
}
