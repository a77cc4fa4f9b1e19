import { afterAll, assert, beforeEach, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import * as Client from "../../src/cli/client/Client.ts"
import * as Connection from "../../src/cli/client/Connection.ts"
import { authenticate, Credentials } from "../../src/cli/client/Credentials.ts"
import * as Login from "../../src/cli/commands/Login.ts"
import { Session } from "../../src/cli/Session.ts"
import * as Sessions from "./fixtures/Sessions.ts"

const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-contexts-"))
const file = Path.join(folder, "shoal", "contexts.json")
const [production, staging] = ["https://production.example", "https://staging.example"]
const saved = JSON.stringify(
  {
    current: "production",
    contexts: [{ name: "production", server: production, token: "p" }, { name: "staging", server: staging, token: "s" }]
  },
  undefined,
  2
)
const noFlags = { server: undefined, key: undefined, keyFile: undefined }

const makeSession = (env: Record<string, string> = {}) => {
  const { printed, session } = Sessions.make()
  return { printed, session: { ...session, env: { XDG_CONFIG_HOME: folder, ...env } } }
}

/** Returns the address and token that a command would use. */
const resolve = (flags: Partial<Connection.Flags> = {}, env: Record<string, string> = {}) =>
  Connection.provide(
    { ...noFlags, ...flags },
    Effect.gen(function*() {
      const { origin } = yield* Client.serverUrl(flags.server, (yield* Session).env)
      return [origin, (yield* Credentials)?.token]
    })
  ).pipe(Effect.provideService(Session, makeSession(env).session))

beforeEach(() => {
  Fs.mkdirSync(Path.dirname(file), { recursive: true })
  Fs.writeFileSync(file, saved)
})
afterAll(() => Fs.rmSync(folder, { recursive: true }))

describe("choosing a connection", { concurrent: false }, () => {
  it.effect("prefers flags to variables, and variables to the current context", () =>
    Effect.gen(function*() {
      assert.deepStrictEqual(yield* resolve(), [production, "p"])
      assert.deepStrictEqual(yield* resolve({}, { SHOAL_CONTEXT: "staging" }), [staging, "s"])
      assert.deepStrictEqual(yield* resolve({}, { SHOAL_TOKEN: "ci\n", SHOAL_SERVER: staging }), [staging, "ci"])
      const env = { SHOAL_TOKEN: "ci", SHOAL_SERVER: production }
      assert.deepStrictEqual(yield* resolve({ context: "staging" }, env), [staging, "s"])
      assert.deepStrictEqual(yield* resolve({ context: "local" }, { SHOAL_SERVER: staging }), [
        Client.defaultServer,
        undefined
      ])
    }))

  it.effect("sends a saved token only to its own address", () =>
    Effect.gen(function*() {
      assert.deepStrictEqual(yield* resolve({ server: `${staging}/` }), [staging, "s"])
      for (const server of ["https://other.example", "http://production.example", `${production}:8443`]) {
        assert.deepStrictEqual(yield* resolve({ server }), [server, undefined])
        assert.deepStrictEqual(yield* resolve({}, { SHOAL_SERVER: server }), [server, undefined])
      }
    }))

  it.effect("follows shoal context use and shoal logout", () =>
    Effect.gen(function*() {
      yield* Login.use({ name: "staging", json: false })
      assert.deepStrictEqual(yield* resolve(), [staging, "s"])
      yield* Login.logout({ name: undefined, json: false })
      assert.deepStrictEqual(yield* resolve(), [Client.defaultServer, undefined])
      assert.include((yield* Effect.flip(resolve({ context: "staging" }))).message, "local, production")
    }).pipe(Effect.provideService(Session, makeSession().session)))

  it.effect("reads a file that an editor saved, and never quotes a broken one", () =>
    Effect.gen(function*() {
      const windows = `\uFEFF${saved.replaceAll("\n", "\r\n")}\r\n\r\n`
      for (const bytes of [Buffer.from(windows), Buffer.from(windows, "utf16le")]) {
        Fs.writeFileSync(file, bytes)
        assert.deepStrictEqual(yield* resolve(), [production, "p"])
      }
      Fs.writeFileSync(file, saved.replace(`"p"`, `"hunter 2"`))
      const { message } = yield* Effect.flip(resolve())
      assert.include(message, file)
      assert.notInclude(message, "hunter")
    }))

  it.effect("warns once, before a token goes to another machine over plain HTTP", () =>
    Effect.gen(function*() {
      const { printed, session } = makeSession({ SHOAL_TOKEN: "ci" })
      const warnings: Array<number> = []
      const send = () => Effect.sync(() => warnings.push(printed.stderr.split("plain HTTP").length - 1) as never)
      const requests = Effect.forEach(
        [production, "http://localhost:8080", "http://node.example", "http://node.example"],
        (server) => authenticate(new URL(server), { path: "/system/status" }, send)
      )
      yield* Effect.provideService(Connection.provide(noFlags, requests), Session, session)
      assert.deepStrictEqual(warnings, [0, 0, 1, 1])
    }))
})
