import * as Effect from "effect/Effect"
import * as Https from "node:https"
import { expect, it, onTestFinished } from "vitest"
import * as Connection from "../../src/cli/client/Connection.ts"
import { invoke, type InvokeFlags } from "../../src/cli/commands/Invoke.ts"
import { Session } from "../../src/cli/Session.ts"
import * as Fakes from "../runtime/gateway/Fakes.ts"
import * as Site from "../runtime/gateway/public/Site.ts"
import * as Sessions from "./fixtures/Sessions.ts"

it("invokes a function through the admin domain, without showing it the token", async () => {
  const large = "x".repeat(300_000)
  const seen: Array<string> = []
  await using site = await Site.start((request, stream) => {
    seen.push(`${request.method} ${request.url} ${JSON.stringify(request.headers)}`)
    const status = request.url === "/missing" ? 404 : 200
    const body = request.url === "/large" ? large : "one\ntwo"
    stream.onEnd = () => Fakes.reply(stream, body, { status, headers: [["x-own", "1"]] })
  })
  const before = Https.globalAgent.options
  const lookup = (_: string, __: unknown, done: Function) => done(null, [{ address: "127.0.0.1", family: 4 }])
  Https.globalAgent.options = { ...before, ca: site.cert, lookup }
  onTestFinished(() => {
    Https.globalAgent.destroy()
    Https.globalAgent.options = before
  })
  const run = async (more: Partial<InvokeFlags>, env: Record<string, string> = { SHOAL_TOKEN: Site.adminToken }) => {
    const { printed, session } = Sessions.make()
    const connection = { server: `https://admin.test:${site.tlsPort}`, key: undefined, keyFile: undefined }
    const flags = { ...connection, name: "shop", json: false, header: [], ...more } as InvokeFlags
    const error = await Effect.runPromise(
      Connection.provideServer(connection, invoke(flags)).pipe(
        Effect.match({ onFailure: ({ message }) => message, onSuccess: () => undefined }),
        Effect.provideService(Session, { ...session, env })
      )
    )
    return { error, stdout: printed.stdout }
  }
  expect(await run({ data: "{}", path: "/a b?c=d" })).toEqual({ error: undefined, stdout: "one\ntwo" })
  expect(seen[0]).toMatch(/^POST \/a%20b\?c=d .*application\/json/)
  expect((await run({ path: "/large" })).stdout).toBe(large)
  expect(await run({ method: "HEAD" })).toEqual({ error: undefined, stdout: "" })
  expect(JSON.parse((await run({ json: true })).stdout)).toMatchObject({ status: 200, headers: { "x-own": "1" } })
  expect((await run({ path: "/missing" })).error).toBe("shop returned 404")
  expect((await run({}, {})).error).toContain("needs a token")
  expect(seen.join()).not.toContain(Site.adminToken)
})
