import { assert, describe, it } from "@effect/vitest"
import * as CallText from "../../src/executor/CallText.ts"
import type * as Executor from "../../src/functions/protocol/Executor.ts"

const fieldsOf = (
  { base, callId, client, depth, hasBody, headers, method, origin, timeoutMs, url }: Executor.CallHead
) => ({
  base,
  callId,
  client,
  depth,
  hasBody,
  headers,
  method,
  origin,
  timeoutMs,
  url
})
const head: Executor.CallHead = {
  callId: "c1",
  method: "POST",
  url: "/a?b=ü",
  headers: [["a", ""], ["b", "content-length"], ["b", "\t ü\u{1f600}"]],
  timeoutMs: 1500,
  depth: 2,
  origin: "https://shop.example",
  base: "/function/hello",
  client: "::1",
  hasBody: false
}

describe("CallText", () => {
  it("round-trips a call head", () => {
    assert.deepStrictEqual(fieldsOf(CallText.decode(CallText.encode(head))), fieldsOf(head))
    const { base: _, client: __, hasBody: ___, origin: ____, ...least } = { ...head, headers: [] }
    assert.deepStrictEqual(fieldsOf(CallText.decode(CallText.encode(least))), fieldsOf({ ...least, hasBody: true }))
  })

  it("prevents header injection", () => {
    const broken = { ...head, url: "/a\nb", callId: "\n", headers: [["a\nb", "c\nx-admin\nyes"]] } as const
    const { callId, headers, url } = CallText.decode(CallText.encode(broken))
    assert.deepStrictEqual([callId, url, headers], [" ", "/a b", [["a b", "c x-admin yes"]]])
  })
})
