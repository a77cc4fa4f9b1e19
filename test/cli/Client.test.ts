import { assert, describe, it } from "@effect/vitest"
import * as Client from "../../src/cli/Client.ts"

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
