import { assert, describe, it } from "@effect/vitest"
import type * as Executor from "../../../src/contract/protocol/Executor.ts"
import * as CallText from "../../../src/runtime/executor/channel/CallText.ts"

const head: Executor.CallHead = {
  callId: "c1",
  method: "POST",
  url: "/a?b=ü",
  headers: "\r\na: \r\nb: \t ü\u{1f600}",
  timeoutMs: 1500,
  depth: 2,
  origin: "https://shop.example",
  base: "/function/hello",
  client: "::1",
  hasBody: false
}

describe("CallText", () => {
  it("round-trips a call head", () => {
    assert.deepStrictEqual(CallText.decode(CallText.encode(head)), head)
    const least = { ...head, base: undefined, client: undefined, origin: undefined, hasBody: true, headers: "" }
    assert.deepStrictEqual(CallText.decode(CallText.encode(least)), least)
  })

  it("prevents header injection", () => {
    const broken = { ...head, url: "/a\nb", callId: "\n" }
    const { callId, headers, url } = CallText.decode(CallText.encode(broken))
    assert.deepStrictEqual([callId, url, headers], [" ", "/a b", head.headers])
  })
})
