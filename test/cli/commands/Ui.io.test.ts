import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as http from "node:http"
import type { AddressInfo } from "node:net"
import * as Ui from "../../../src/cli/commands/Ui.ts"
import { Session } from "../../../src/cli/Session.ts"
import * as Sessions from "../fixtures/Sessions.ts"

/** Starts a fake node that always returns the same response. */
const node = (status: number, answer: unknown) =>
  Effect.acquireRelease(
    Effect.promise(async () => {
      const asked: Array<string> = []
      const server = http.createServer((request, response) => {
        asked.push(`${request.method} ${request.url}`)
        response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(answer))
      })
      await new Promise<void>((done) => server.listen(0, "127.0.0.1", done))
      return { asked, server, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` }
    }),
    ({ server }) => Effect.sync(() => server.close())
  )

const run = (server: string, json: boolean) => {
  const { printed, session } = Sessions.make()
  return Effect.as(
    Effect.provideService(Ui.ui({ server, json, noOpen: true }), Session, session),
    printed
  )
}

describe("shoal ui", () => {
  it.live("prints the URL and the token separately", () =>
    Effect.gen(function*() {
      const { asked, url } = yield* node(200, { token: "secret" })
      const { stdout } = yield* run(url, false)
      assert.match(stdout, new RegExp(`^url +${url}/ui .*\ntoken +secret .*\n$`))
      assert.deepStrictEqual(JSON.parse((yield* run(url, true)).stdout), {
        url: `${url}/ui`,
        token: "secret",
        opened: false
      })
      assert.deepStrictEqual(asked, ["POST /system/token", "POST /system/token"])
    }))

  it.live("reports when the node is too old to have a dashboard", () =>
    Effect.gen(function*() {
      const answer = { component: "admin", reason: "not-found", callId: "", retryable: false }
      const { url } = yield* node(404, answer)
      const error = yield* Effect.flip(run(url, false))
      assert.include(error.message, "is too old for this command")
    }))

  it("does not open a browser on a headless system", () => {
    assert.deepStrictEqual(Ui.opener("linux", { DISPLAY: ":0" }), ["xdg-open"])
    assert.deepStrictEqual(Ui.opener("linux", { WAYLAND_DISPLAY: "wayland-0" }), ["xdg-open"])
    assert.isUndefined(Ui.opener("linux", { DISPLAY: "" }))
    assert.deepStrictEqual(Ui.opener("darwin", {}), ["open"])
  })
})
