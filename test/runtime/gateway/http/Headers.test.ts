import { assert, describe, it } from "@effect/vitest"
import * as HeaderBlock from "../../../../src/contract/protocol/HeaderBlock.ts"
import * as Headers from "../../../../src/runtime/gateway/http/Headers.ts"

const peer = { address: "192.0.2.1", trusted: false }
const pairsOf = (received: Headers.Received, from: Headers.Peer) => HeaderBlock.toPairs(Headers.request(received, from))
/** Omits the headers that the gateway adds. */
const request = (received: Headers.Received) => pairsOf(received, peer).filter(([name]) => name !== "x-forwarded-for")

describe("Headers", () => {
  it("strips hop-by-hop request headers, including those listed in Connection", () => {
    const received = {
      host: "h",
      connection: "close, X-Hop",
      "x-hop": "1",
      "keep-alive": "5",
      te: "x",
      expect: "100-continue",
      a: "1, 2",
      "set-cookie": ["b", "c"]
    }
    assert.deepStrictEqual(request(received), [["host", "h"], ["a", "1, 2"], ["set-cookie", "b"], ["set-cookie", "c"]])
  })

  it("strips reserved platform headers", () => {
    const received = { "x-shoal-hops": "7", "x-shoal-depth": "0", "x-call-id": "c", "x-other": "1" }
    assert.deepStrictEqual(request(received), [["x-other", "1"]])
  })

  it("appends the peer to X-Forwarded-For unless it is a trusted proxy", () => {
    const told = { "x-forwarded-for": "203.0.113.9" }
    assert.deepStrictEqual(pairsOf({}, peer), [["x-forwarded-for", "192.0.2.1"]])
    assert.deepStrictEqual(pairsOf(told, peer), [["x-forwarded-for", "203.0.113.9, 192.0.2.1"]])
    assert.deepStrictEqual(pairsOf(told, { ...peer, trusted: true }), [["x-forwarded-for", "203.0.113.9"]])
  })

  it("strips response headers listed in Connection", () => {
    const into: Array<string> = []
    Headers.reply([["a", "1"], ["connection", "x-hop, close"], ["x-hop", "1"], ["upgrade", "h2c"]], into)
    assert.deepStrictEqual(into, ["a", "1"])
  })

  it("passes on a function's Server-Timing entries", () => {
    const into: Array<string> = []
    Headers.reply([["Server-Timing", "db;dur=24.8"]], into)
    assert.deepStrictEqual(into, ["server-timing", "db;dur=24.8"])
  })

  it("confines service worker scopes to /function/", () => {
    const allowed = (scope: string) => {
      const into: Array<string> = []
      Headers.reply([["Service-Worker-Allowed", scope]], into)
      return into.length > 0
    }
    for (const scope of ["/function/hello", "/function/", "./", "sub"]) assert.isTrue(allowed(scope), scope)
    for (const scope of ["/", "../../", "/function/..", "/function/%2e%2e/", "/ui", "//evil/ui"]) {
      assert.isFalse(allowed(scope), scope)
    }
  })

  it("extracts Content-Length and keeps repeated headers", () => {
    const into: Array<string> = []
    const pairs = [
      ["Content-Length", "12"],
      ["set-cookie", "a=1"],
      ["set-cookie", "b=2"],
      ["X-Shoal-Node", "forged"],
      ["Transfer-Encoding", "chunked"]
    ] as const
    assert.deepStrictEqual(Headers.reply(pairs, into), { length: 12 })
    assert.deepStrictEqual(into, ["set-cookie", "a=1", "set-cookie", "b=2"])
    assert.deepStrictEqual(Headers.reply([["content-length", "-1"]], []), { length: undefined })
  })

  it("accepts only valid call IDs", () => {
    assert.strictEqual(Headers.callId("abc-1.2_3:4"), "abc-1.2_3:4")
    for (const sent of [undefined, "", "a b", "a\nb", "<x>", "x".repeat(129)]) assert.isUndefined(Headers.callId(sent))
  })

  it("parses a numeric depth and defaults to 0", () => {
    assert.strictEqual(Headers.depth("3"), 3)
    assert.strictEqual(Headers.depth("0, 16,x"), 16)
    for (const sent of [undefined, "", "-1", "1e3", "x", "99999"]) assert.strictEqual(Headers.depth(sent), 0)
  })
})
