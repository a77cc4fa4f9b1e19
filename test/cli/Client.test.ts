import { assert, describe, it } from "@effect/vitest"
import * as Client from "../../src/cli/Client.ts"

describe("an error that a node answers", () => {
  it("leads to the log when the function is the cause, also when the call may be tried again", () => {
    const remedy = (reason: string) =>
      Client.failure({ component: "gateway", reason, callId: "c-1", retryable: true }, new Uint8Array()).remedy
    assert.strictEqual(remedy("timeout"), "`shoal logs --call c-1` shows the cause.")
    assert.match(remedy("no-capacity") ?? "", /^Try again/)
  })

  it("does not send to another node when something has to be done first, which the message says", () => {
    const error = { component: "admin", reason: "not-ready", callId: "c-1", retryable: true, message: "c has failed" }
    assert.isUndefined(Client.failure(error, new Uint8Array()).remedy)
  })
})
