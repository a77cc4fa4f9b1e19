import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as Caller from "../../../../src/runtime/gateway/http/Caller.ts"

const proxies = new Set(["127.0.0.1", "10.0.0.1", "10.0.0.2", "2001:db8::1"])
const of = (headers: Caller.Request["headers"], peer = "127.0.0.1", host = true) =>
  Caller.of({ headers, host: "inner:8080", peer }, { proxy: (address) => proxies.has(address), host, prefix: host })

describe("Caller", () => {
  it("defaults to the remote address and the Host header", () => {
    assert.deepStrictEqual(of({}, "203.0.113.9"), { origin: "http://inner:8080", client: "203.0.113.9" })
  })

  it("uses forwarding headers only from trusted proxies", () => {
    const headers = {
      "x-forwarded-for": "203.0.113.9",
      "x-forwarded-proto": "https",
      "x-forwarded-host": "shop.example"
    }
    assert.deepStrictEqual(of(headers), { origin: "https://shop.example", client: "203.0.113.9" })
    assert.strictEqual(of(headers, "127.0.0.1", false)?.origin, "https://inner:8080")
    const untrusted = { origin: "http://inner:8080", client: "198.51.100.1" }
    assert.deepStrictEqual(of(headers, "198.51.100.1"), untrusted)
  })

  it("stops at the first untrusted address in a proxy chain", () => {
    const table: ReadonlyArray<readonly [string, string, string]> = [
      ["203.0.113.9, 10.0.0.2, 10.0.0.1", "https, http, http", "https://inner:8080 203.0.113.9"],
      ["1.2.3.4, 203.0.113.9, 10.0.0.1", "gopher, https, http", "https://inner:8080 203.0.113.9"],
      ["203.0.113.9, 10.0.0.1", "https", "https://inner:8080 203.0.113.9"],
      ["10.0.0.2, 10.0.0.1", "", "http://inner:8080 10.0.0.2"],
      ["unknown, 10.0.0.1", "https", "https://inner:8080 10.0.0.1"],
      ["203.0.113.9:4711", "HTTPS", "https://inner:8080 203.0.113.9"],
      ["[2001:db8::9]:4711, [2001:db8::1]", "https", "https://inner:8080 2001:db8::9"]
    ]
    for (const [addresses, schemes, expected] of table) {
      const caller = of({ "x-forwarded-for": addresses, "x-forwarded-proto": schemes })
      assert.strictEqual(`${caller?.origin} ${caller?.client}`, expected, addresses)
    }
  })

  it("reads Forwarded only when X-Forwarded-* is absent", () => {
    const forwarded = `for="[2001:db8::9]:80";proto=https;host="shop.example:444", for=10.0.0.1`
    assert.deepStrictEqual(of({ forwarded }), { origin: "https://shop.example:444", client: "2001:db8::9" })
    assert.deepStrictEqual(of({ forwarded, "x-forwarded-for": "203.0.113.9" }), {
      origin: "http://inner:8080",
      client: "203.0.113.9"
    })
  })

  it("rejects an invalid Host and falls back to Host if no valid host is forwarded", () => {
    for (const host of ["", "a b", "a/b", "user@a", "a:b", "a?", "a:99999", "[::1"]) {
      assert.isUndefined(Caller.originOf("http", host), host)
      assert.strictEqual(of({ "x-forwarded-host": host })?.origin, "http://inner:8080", host)
    }
    assert.strictEqual(Caller.originOf("http", "Shop.Example:80"), "http://shop.example")
    assert.strictEqual(Caller.originOf("https", "[::1]:443"), "https://[::1]")
  })

  it("formats an address as a Host value", () => {
    assert.strictEqual(Caller.hostOf("::ffff:127.0.0.1", 80), "127.0.0.1:80")
    assert.strictEqual(Caller.hostOf("::1", 80), "[::1]:80")
  })

  const value = Schema.String.check(Schema.isPattern(/^[^"\\\x00-\x1f]*$/))
  it.prop("parses Forwarded elements with any quoting", [Schema.Array(value)], ([hosts]) => {
    const text = hosts.map((host) => `proto=https; host="${host}" ;for=a`).join(",")
    const { for: addresses, host, proto } = Caller.parseForwarded(text)
    assert.deepStrictEqual(host, hosts)
    assert.deepStrictEqual([addresses.length, proto.length], [hosts.length, hosts.length])
  })

  it.prop("handles arbitrary header values", [Schema.String, Schema.String, Schema.String], ([a, b, c]) => {
    for (const headers of [{ forwarded: a }, { "x-forwarded-for": a, "x-forwarded-proto": b, "x-forwarded-host": c }]) {
      const caller = of(headers)
      if (caller === undefined) throw new Error("there is a host")
      assert.isTrue(URL.canParse(caller.origin) && caller.client.length > 0)
    }
  })
})
