import { assert, describe, it } from "@effect/vitest"
import * as Target from "../../../src/contract/protocol/Target.ts"

describe("Target", () => {
  it("splits a URL into name, reference, path and query without decoding", () => {
    const table: ReadonlyArray<[string, Target.Target]> = [
      ["/function/hello", { name: "hello", ref: undefined, url: "/", base: "/function/hello" }],
      ["/function/hello/", { name: "hello", ref: undefined, url: "/", base: "/function/hello" }],
      ["/function/hello?a=1", { name: "hello", ref: undefined, url: "/?a=1", base: "/function/hello" }],
      ["/function/hello/a%2Fb//c?x=:1@2", {
        name: "hello",
        ref: undefined,
        url: "/a%2Fb//c?x=:1@2",
        base: "/function/hello"
      }],
      ["/function/hello:canary/x", { name: "hello", ref: "canary", url: "/x", base: "/function/hello:canary" }],
      ["/function/hello@0123abc?q", { name: "hello", ref: "@0123abc", url: "/?q", base: "/function/hello@0123abc" }]
    ]
    for (const [url, expected] of table) assert.deepStrictEqual(Target.parse(url), expected, url)
  })

  it("rejects invalid names", () => {
    for (
      const name of ["", "/", "?", ":live", "@1", "a b", "../etc", "%2e", "hello:", "hello@", "a:b:c", "x".repeat(200)]
    ) {
      assert.isUndefined(Target.parse(Target.prefix + name), name)
    }
  })
})
