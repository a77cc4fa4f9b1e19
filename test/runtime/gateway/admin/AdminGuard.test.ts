import { assert, describe, it } from "@effect/vitest"
import * as AdminGuard from "../../../../src/runtime/gateway/admin/AdminGuard.ts"

const bound = new Set(["127.0.0.1"])
const ask = (headers: Record<string, string>, remote = "127.0.0.1") =>
  AdminGuard.refusal({ remote, headers: { host: "127.0.0.1:8080", ...headers }, bound })

describe("AdminGuard", () => {
  it("allows local programs under any loopback name", () => {
    for (const host of ["localhost", "localhost:8080", "LOCALHOST:1", "127.0.0.1", "[::1]:9", "127.0.0.1:65535"]) {
      assert.isUndefined(ask({ host }), host)
    }
    assert.isUndefined(ask({}, "::1"))
    assert.isUndefined(ask({}, "::ffff:127.0.0.1"))
  })

  it("refuses other machines", () => {
    for (const remote of ["10.0.0.1", "::ffff:10.0.0.1", "", "2001:db8::1"]) assert.isDefined(ask({}, remote))
  })

  it("rejects a foreign or malformed Host to prevent DNS rebinding", () => {
    for (
      const host of [
        "evil.example",
        "127.0.0.1.evil.example",
        "localhost.",
        "localhost:x",
        "",
        "10.0.0.1",
        "a@localhost"
      ]
    ) {
      assert.isDefined(ask({ host }), host)
    }
    assert.isDefined(AdminGuard.refusal({ remote: "127.0.0.1", headers: {}, bound }))
  })

  it("refuses web pages and proxies", () => {
    assert.isDefined(ask({ origin: "null" }))
    assert.isDefined(ask({ origin: "http://localhost:8080" }))
    assert.isDefined(ask({ via: "1.1 edge" }))
    assert.isDefined(ask({ "x-real-ip": "192.0.2.1" }))
    assert.isDefined(ask({ forwarded: "for=1" }))
    assert.isDefined(ask({ "x-forwarded-for": "127.0.0.1" }))
    assert.isDefined(ask({ "x-forwarded-anything": "" }))
  })

  it("rejects same-origin reads from pages served by functions", () => {
    for (const site of ["same-origin", "same-site", "cross-site"]) {
      assert.isDefined(ask({ "sec-fetch-site": site }), site)
    }
    assert.isUndefined(ask({ "sec-fetch-site": "none" }), "an address that somebody typed")
  })

  it("refuses local programs when the listener is reachable from other machines", () => {
    for (const host of ["0.0.0.0", "10.0.0.1", "::"]) {
      const request = { remote: "127.0.0.1", headers: { host: "localhost" }, bound: new Set(["127.0.0.1", host]) }
      assert.isDefined(AdminGuard.refusal(request), host)
    }
  })
})
