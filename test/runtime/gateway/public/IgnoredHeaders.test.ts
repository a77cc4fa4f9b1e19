import { describe, expect, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as NodeSettings from "../../../../src/platform/config/NodeSettings.ts"
import * as Caller from "../../../../src/runtime/gateway/http/Caller.ts"
import * as TrustedProxies from "../../../../src/runtime/gateway/http/TrustedProxies.ts"

const resolve = (headers: string, trustProxy: ReadonlyArray<string> = ["loopback"]) =>
  Result.map(
    NodeSettings.resolve({
      flags: { trustProxy },
      env: { SHOAL_TRUST_PROXY_HEADERS: headers },
      hostname: "box",
      home: "/",
      version: "1"
    }),
    (config) => config.trustProxy
  )

/** Identifies two requests from loopback, and returns the warnings. */
const warnings = (trustProxy: ReadonlyArray<string> | undefined, headers: Record<string, string>) => {
  const lines: Array<unknown> = []
  const trust = TrustedProxies.trustPublic(trustProxy, ({ fields }) => void lines.push(fields))
  for (let i = 0; i < 2; i++) Caller.of({ headers, host: "shop.test", peer: "127.0.0.1" }, trust)
  return lines
}

const both = { "x-forwarded-host": "other.test", "x-forwarded-prefix": "/other" }

describe("forwarding headers on the public listeners", () => {
  it("warns once per ignored header, says what to set and omits the value", () => {
    const lines = warnings(["loopback"], both)
    expect(lines).toEqual(
      Object.keys(both).map((header) => ({
        header,
        remedy: expect.stringContaining(`${header} to SHOAL_TRUST_PROXY_HEADERS`)
      }))
    )
    expect(JSON.stringify(lines)).not.toContain("other")
  })

  it("does not warn about an untrusted peer or a header that changes nothing", () => {
    expect(warnings(undefined, both)).toEqual([])
    expect(warnings(["loopback"], { "x-forwarded-host": "shop.test", "x-forwarded-prefix": "/" })).toEqual([])
  })

  it("trusts the headers in SHOAL_TRUST_PROXY_HEADERS", () => {
    const trustProxy = Result.getOrThrow(resolve("X-Forwarded-Host, x-forwarded-prefix"))
    expect(trustProxy).toEqual(["loopback", ...Object.keys(both)])
    expect(warnings(trustProxy, both)).toEqual([])
  })

  it("trusts no proxy because of the variable alone, and rejects other names", () => {
    expect(resolve("x-forwarded-host", [])).toEqual(Result.succeed(undefined))
    expect(resolve("loopback")).toEqual(
      Result.fail(expect.stringContaining(`SHOAL_TRUST_PROXY_HEADERS: "loopback" is not one of`))
    )
  })
})
