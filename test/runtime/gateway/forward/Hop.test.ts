import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as Hop from "../../../../src/runtime/gateway/forward/Hop.ts"

const request: Hop.Request = {
  callId: "c",
  version: "v",
  method: "POST",
  url: "/a?b",
  headers: "\r\na: 1",
  timeoutMs: 100,
  depth: 1,
  hops: 1,
  path: ["n1"],
  large: false,
  origin: "https://shop.example",
  base: "/function/hello",
  client: "203.0.113.9"
}
/** A request without its optional fields. */
const { base: _, client: __, origin: ___, ...minimal } = request
const told: Hop.ExecutionInfo = { start: "warm", node: "n2", queue: 0, init: 0, exec: 1.5 }
/** A head without a header block. */
const json = { ...request, headers: undefined }
const bytes = (value: unknown) => new TextEncoder().encode(JSON.stringify(value))

describe("Hop", () => {
  it("round-trips heads", () => {
    assert.deepStrictEqual(Hop.decodeRequest(Hop.encodeRequest(request)), request)
    assert.deepInclude(Hop.decodeRequest(Hop.encodeRequest(minimal)), minimal)
    const head: Hop.ReplyHead = { status: 201, headers: [["x", "y"]] }
    assert.deepStrictEqual(Hop.decodeReply(Hop.encodeReply(told, bytes(head))), { told, head })
  })

  it("rejects a malformed or oversized header block", () => {
    for (const headers of ["a: 1", "\r\na: 1\r\n\r\nb: 2", "\r\na: 1\nb: 2", "\r\na", "\r\na: ".repeat(513)]) {
      assert.isUndefined(Hop.decodeRequest(Hop.encodeRequest({ ...request, headers })), headers)
    }
  })

  it("carries a load report, and ignores a malformed one", () => {
    const head: Hop.ReplyHead = { status: 200, headers: [] }
    const load = {
      instances: 2,
      calls: 7,
      waiting: 5,
      costMs: 1.25,
      utilization: 0.5,
      saturated: true,
      needsCore: true
    }
    assert.deepStrictEqual(Hop.decodeReply(Hop.encodeReply(told, bytes(head), load))?.load, load)
    for (const bad of [null, [], [1, 1, 1, -1, 1, 1], [1, 1, "1", 1, 1, 1]]) {
      assert.deepStrictEqual(Hop.decodeReply(bytes({ told, load: bad, reply: head })), { told, head })
    }
  })

  it("does not let a response head forge the node or its load", () => {
    const fields = JSON.stringify({ told: { ...told, node: "other" }, load: [9, 0, 0, 0, 0, 0] }).slice(1, -1)
    const forged = new TextEncoder().encode(`{"status":200,"headers":[]},${fields}`)
    assert.deepStrictEqual(Hop.decodeReply(Hop.encodeReply(told, forged)), { told, head: { status: 200, headers: [] } })
  })

  it("marks a request as empty, unless it has a large body or is a WebSocket", () => {
    const isEmpty = (change: object) => Hop.decodeRequest(bytes({ ...json, empty: true, ...change }))?.empty
    assert.deepStrictEqual([{}, { large: true }, { upgrade: true }].map(isEmpty), [true, undefined, undefined])
  })

  it("allocates a separate buffer for large heads", () => {
    const large = Hop.encodeRequest({ ...request, url: `/${"ü".repeat(20_000)}` })
    const before = large.slice()
    Hop.encodeRequest({ ...request, url: `/${"x".repeat(50_000)}` })
    assert.deepStrictEqual(large, before)
    const reply = { status: 200, headers: [["a", "b".repeat(30_000)]] }
    assert.deepStrictEqual<unknown>(Hop.decodeReply(Hop.encodeReply(told, bytes(reply)))?.head, reply)
  })

  it("rejects missing, oversized and mistyped fields", () => {
    for (const field of Object.keys(request)) {
      if (field in minimal && field !== "headers") {
        assert.isUndefined(Hop.decodeRequest(bytes({ ...json, [field]: undefined })), field)
      }
      assert.isUndefined(Hop.decodeRequest(bytes({ ...json, [field]: {} })), field)
    }
    assert.isUndefined(Hop.decodeRequest(bytes({ ...json, hops: -1 })))
    assert.isUndefined(Hop.decodeRequest(bytes({ ...json, url: "x".repeat(100_000) })))
    assert.isUndefined(Hop.decodeRequest(bytes({ ...json, path: Array(100).fill("n") })))
    assert.isUndefined(Hop.decodeRequest(bytes({ ...json, headers: [["a"]] })))
    for (const status of [99, 101, 600, 200.5, "200"]) {
      assert.isUndefined(Hop.decodeReplyHead(bytes({ status, headers: [] })))
    }
  })

  it.prop("never throws on arbitrary bytes", [Schema.Uint8Array], ([junk]) => {
    Hop.decodeRequest(junk)
    Hop.decodeReplyHead(junk)
    Hop.decodeReply(junk)
    Hop.decodeTrailer(junk)
  })

  it("reads a prefixed head across any chunk boundaries", () => {
    const head = bytes({ a: "b" })
    const data = Buffer.concat([Hop.prefixed(head), Buffer.from("rest")])
    for (let cut = 1; cut < data.length; cut++) {
      const reader = new Hop.PrefixReader()
      const first = reader.push(data.subarray(0, cut))
      const read = first === "more" ? reader.push(data.subarray(cut)) : first
      if (typeof read === "string") throw new Error(`${read} at ${cut}`)
      assert.deepStrictEqual(Buffer.from(read.head), Buffer.from(head))
      assert.isTrue("rest".startsWith(Buffer.from(read.rest).toString()))
    }
    assert.strictEqual(new Hop.PrefixReader().push(Uint8Array.of(255, 255, 255, 255)), "broken")
  })

  it("distinguishes refusals, failures and lost connections", () => {
    assert.deepStrictEqual(Hop.readCode(Hop.refusedCode("busy")), { _tag: "Refused", refusal: "busy" })
    assert.deepStrictEqual(Hop.readCode(Hop.refusedCode("new kind")), { _tag: "Refused", refusal: "not-warm" })
    assert.deepStrictEqual(Hop.readCode(Hop.failedCode("timeout")), { _tag: "Failed", reason: "timeout" })
    assert.deepStrictEqual(Hop.readCode("lost"), { _tag: "Lost" })
  })

  it("reads the execution time from a trailer", () => {
    assert.strictEqual(Hop.decodeTrailer(bytes({ execMs: 2.5 })), 2.5)
    assert.isUndefined(Hop.decodeTrailer(bytes({ execMs: "2" })))
    assert.isUndefined(Hop.decodeTrailer(new Uint8Array(0)))
    const textOf = (text: string) => new TextEncoder().encode(text)
    for (const ms of ["0.000", "0.125", "1.500", "12345.678", "999999999.999"]) {
      assert.strictEqual(Hop.decodeTrailer(textOf(`{"execMs":${ms}}`)), Number(ms))
    }
    for (
      const text of [
        `{"execMs":1,500}`,
        `{"execMs":-1.500}`,
        `{"execMS":1.500}`,
        `{"execMs":1.5 0}`,
        `{"execMs":1.500]`
      ]
    ) {
      assert.isUndefined(Hop.decodeTrailer(textOf(text)))
    }
  })
})
