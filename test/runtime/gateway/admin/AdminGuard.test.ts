import { assert, describe, it } from "@effect/vitest"
import * as AdminGuard from "../../../../src/runtime/gateway/admin/AdminGuard.ts"

const bound = new Set(["127.0.0.1"])
const ask = (headers: Record<string, string>) =>
  AdminGuard.refusal({ headers: { host: "127.0.0.1:8080", ...headers }, bound })

describe("AdminGuard", () => {
  it("allows local programs under any loopback name", () => {
    for (const host of ["localhost", "localhost:8080", "LOCALHOST:1", "127.0.0.1", "[::1]:9", "127.0.0.1:65535"]) {
      assert.isUndefined(ask({ host }), host)
    }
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
    assert.isDefined(AdminGuard.refusal({ headers: {}, bound }))
  })

  it("refuses web pages", () => {
    assert.isDefined(ask({ origin: "null" }))
    assert.isDefined(ask({ origin: "http://localhost:8080" }))
  })

  it("rejects same-origin reads from pages served by functions", () => {
    for (const site of ["same-origin", "same-site", "cross-site"]) {
      assert.isDefined(ask({ "sec-fetch-site": site }), site)
    }
    assert.isUndefined(ask({ "sec-fetch-site": "none" }), "an address that somebody typed")
  })

  it("refuses local programs when the listener is reachable from other machines", () => {
    for (const host of ["0.0.0.0", "10.0.0.1", "::"]) {
      const request = { headers: { host: "localhost" }, bound: new Set(["127.0.0.1", host]) }
      assert.isDefined(AdminGuard.refusal(request), host)
    }
  })
})
