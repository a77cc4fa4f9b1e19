import { assert, describe, it } from "@effect/vitest"
import * as Cors from "../../../../src/runtime/gateway/http/Cors.ts"

const asked = { name: "shop", origin: "https://a.example" }
const allowing = (origin: string, credentials = "true") => [
  "content-type",
  "access-control-allow-credentials",
  "access-control-allow-origin",
  origin,
  "access-control-allow-credentials",
  credentials
]
const allowed = (grants: Cors.Grants, from = asked) => {
  const headers = Cors.headers(grants, from)
  return [
    headers[headers.indexOf("Access-Control-Allow-Origin") + 1],
    headers.includes("Access-Control-Allow-Credentials")
  ]
}

describe("Cors", () => {
  it("lets every page read an error without credentials", () => {
    assert.deepStrictEqual(allowed(Cors.make()), ["*", false])
  })

  it("allows credentials only while the function allows them for that origin", () => {
    const grants = Cors.make()
    Cors.learn(grants, asked, allowing(asked.origin))
    assert.deepStrictEqual(allowed(grants), [asked.origin, true])
    assert.deepStrictEqual(allowed(grants, { ...asked, origin: "https://b.example" }), ["*", false])
    assert.deepStrictEqual(allowed(grants, { ...asked, name: "other" }), ["*", false])
    for (const headers of [[], allowing("*"), allowing("https://b.example"), allowing(asked.origin, "false")]) {
      Cors.learn(grants, asked, allowing(asked.origin))
      Cors.learn(grants, asked, headers)
      assert.deepStrictEqual(allowed(grants), ["*", false])
    }
  })

  it("evicts the oldest grant when full", () => {
    const grants = Cors.make()
    for (let at = 0; at <= Cors.maxGrants; at++) {
      const origin = `https://${at}.example`
      Cors.learn(grants, { ...asked, origin }, allowing(origin))
    }
    assert.strictEqual(grants.size, Cors.maxGrants)
    assert.deepStrictEqual(allowed(grants, { ...asked, origin: "https://0.example" }), ["*", false])
    assert.deepStrictEqual(allowed(grants, { ...asked, origin: "https://1.example" }), ["https://1.example", true])
  })
})
