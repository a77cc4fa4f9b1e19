import { describe, expect, it } from "@effect/vitest"
import * as RequestPath from "../../../../src/runtime/gateway/ingress/RequestPath.ts"
import { RouteTable } from "../../../../src/runtime/gateway/ingress/RouteTable.ts"

const pieces = ["/", "\\", ".", "%2E", "a", "%2f", "?", "#"]

/** Every path of up to `length` pieces. */
const paths = (length: number): ReadonlyArray<string> =>
  length === 0 ? ["/"] : ["/", ...paths(length - 1).flatMap((path) => pieces.map((piece) => path + piece))]

const parsed = (url: string) => {
  const { pathname, search } = new URL(`http://host${url}`)
  return pathname + search
}

describe("RequestPath", () => {
  it("agrees with the URL Standard, and leaves nothing for a URL parser to resolve", () => {
    const wrong = paths(5).filter((url) => {
      const normalized = RequestPath.normalize(url)
      return parsed(normalized) !== parsed(url) || !normalized.startsWith(new URL(`http://host${url}`).pathname)
    })
    expect(wrong).toEqual([])
  })

  it.each(["/", "/a//b", "/.well-known/a..b/...", "/%41%2f{|}", "/a?/../\\"])("leaves %s unchanged", (url) => {
    expect(RequestPath.normalize(url)).toBe(url)
  })

  it("recognizes paths that climb on a lenient server", () => {
    const climbing = ["/..%2fa", "/%2e%2E%5Ca", "/..;/a", "/a%2f..%2f..", "/%2f..%2fa", "/a;b/..;/..;"]
    expect(climbing.filter((url) => !RequestPath.mayEscape(url))).toEqual([])
    expect(["/a%2f..%2fb", "/a..b", "/a?..%2f..%2f", "/@scope%2fname"].filter(RequestPath.mayEscape)).toEqual([])
  })

  it("never lets a path under /function/NAME reach another function or the node", () => {
    for (const prefix of ["/function/shop", "/async-function/shop"]) {
      for (const rest of ["/../bank", "/..\\..\\system\\status", "/%2e%2e/%2e%2e/bank"]) {
        const url = rest.endsWith("bank") ? "/bank" : "/system/status"
        expect(new RouteTable().resolve("localhost", prefix + rest))
          .toMatchObject({ name: "shop", url, normalized: `/function/shop${url}` })
      }
    }
  })
})
