import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Client from "../../src/cli/client/Client.ts"
import * as TlsServer from "../tools/TlsServer.ts"

describe("Client behind a proxy", () => {
  const request = { method: "PUT", path: "/system/functions" } as const

  it.effect("explains the proxy's size limit", () =>
    Effect.gen(function*() {
      const reply = { status: 413, headers: {}, body: Buffer.from("<html>") }
      const error = yield* Effect.flip(Client.ensureSuccess(new URL(Client.defaultServer), request, reply))
      assert.include(error.remedy, "client_max_body_size")
    }))

  it.live("explains how to trust a certificate", () =>
    Effect.gen(function*() {
      const origin = yield* TlsServer.make((_, response) => response.end())
      assert.include((yield* Effect.flip(Client.send(new URL(origin), request))).remedy, "NODE_EXTRA_CA_CERTS")
    }))
})

describe("Client.failure", () => {
  it("points to the logs for a function failure, even if it is retryable", () => {
    const remedy = (reason: string) =>
      Client.failure({ component: "gateway", reason, callId: "c-1", retryable: true }, new Uint8Array()).remedy
    assert.strictEqual(remedy("timeout"), "`shoal logs --call c-1` shows the cause.")
    assert.match(remedy("no-capacity") ?? "", /^Try again/)
  })

  it("does not suggest another node for a not-ready error", () => {
    const error = { component: "admin", reason: "not-ready", callId: "c-1", retryable: true, message: "c has failed" }
    assert.isUndefined(Client.failure(error, new Uint8Array()).remedy)
  })
})
