import { assert, describe, it } from "@effect/vitest"
import * as CallError from "../../../../src/runtime/gateway/dispatch/CallError.ts"

describe("CallError", () => {
  it("includes the component, reason, call ID and retryability", () => {
    assert.deepStrictEqual(JSON.parse(CallError.body("not-found", "c1")), {
      component: "router",
      reason: "not-found",
      callId: "c1",
      retryable: false
    })
  })

  it("uses a default message unless one is given", () => {
    assert.include(JSON.parse(CallError.body("handler-error", "c1")).message, "for this call ID")
    assert.strictEqual(JSON.parse(CallError.body("timeout", "c1", { message: "exact" })).message, "exact")
  })

  it("has the documented status for each reason", () => {
    const table: ReadonlyArray<[CallError.Reason, number]> = [
      ["not-found", 404],
      ["method-not-allowed", 405],
      ["request-timeout", 408],
      ["body-too-large", 413],
      ["concurrency", 429],
      ["headers-too-large", 431],
      ["handler-error", 500],
      ["crashed", 502],
      ["out-of-memory", 502],
      ["over-cpu", 502],
      ["host-crash", 502],
      ["no-capacity", 503],
      ["timeout", 504],
      ["loop", 508]
    ]
    for (const [reason, status] of table) assert.strictEqual(CallError.status(reason), status, reason)
  })

  it("marks crashes and timeouts as retryable only for idempotent methods", () => {
    const retryable = (reason: CallError.Reason, idempotent: boolean): boolean =>
      JSON.parse(CallError.body(reason, "c", { idempotent })).retryable
    for (const reason of ["crashed", "peer-lost", "timeout"] as const) {
      assert.isTrue(retryable(reason, true))
      assert.isFalse(retryable(reason, false))
    }
    assert.isFalse(retryable("body-too-large", true))
    assert.isFalse(retryable("loop", true))
  })

  it("marks temporary errors as retryable only if the call is idempotent or never ran", () => {
    const retryable = (detail: CallError.Detail) => JSON.parse(CallError.body("draining", "c", detail)).retryable
    assert.deepStrictEqual([{}, { begun: true }, { begun: true, idempotent: true }].map(retryable), [true, false, true])
    assert.isUndefined(CallError.retryAfter("draining", { begun: true }))
  })

  it("sets Retry-After for 429 and 503", () => {
    assert.strictEqual(CallError.retryAfter("concurrency"), 1)
    assert.strictEqual(CallError.retryAfter("draining"), 1)
    assert.isUndefined(CallError.retryAfter("timeout"))
  })

  it("recognizes valid reasons", () => {
    assert.isTrue(CallError.isReason("host-crash"))
    assert.isFalse(CallError.isReason("toString"))
    assert.isFalse(CallError.isReason("host crash"))
  })
})
