import { assert, describe, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as IsolationSettings from "../../../src/platform/config/IsolationSettings.ts"
import * as NodeSettings from "../../../src/platform/config/NodeSettings.ts"

const resolve = (flags: NodeSettings.Flags, env = {}) =>
  NodeSettings.resolve({ flags, env, hostname: "box", home: "/home/ada", version: "1.2.3", keyed: true })
const failureOf = (flags: NodeSettings.Flags, env = {}) => Result.getOrThrow(Result.flip(resolve(flags, env)))
const isolation = "required"

describe("IsolationSettings", () => {
  it.each([
    [{}, "off"],
    [{ isolation }, "required"],
    [{ public: "127.0.0.1:8000" }, "required"],
    [{ publicTls: ":443" }, "required"],
    [{ http: "0.0.0.0:8080" }, "required"],
    [{ bind: "10.0.0.1:7946" }, "required"],
    [{ data: "10.0.0.1:7948" }, "required"],
    [{ public: ":80", isolation: "off" }, "off"]
  ])("resolves %j to %s", (flags, expected) => {
    assert.strictEqual(IsolationSettings.resolve(Result.getOrThrow(resolve(flags))), expected)
  })

  it.each([{ isolation }, { bind: "10.0.0.1:7946" }, { http: "10.0.0.1:8080", isolation: "off" }])(
    "cannot do without tokens with %j",
    (flags) => assert.match(failureOf(flags, { SHOAL_ADMIN_AUTH: "off" }), /^SHOAL_ADMIN_AUTH: must be "required"/)
  )

  it("grants paths read-only unless they end in :rw", () => {
    const { grants } = Result.getOrThrow(resolve({ isolation }, { SHOAL_GRANT: "a=/x, b=/y=z:rw,c=/w:ro" }))
    assert.deepStrictEqual(grants, [
      { function: "a", path: "/x", writable: false },
      { function: "b", path: "/y=z", writable: true },
      { function: "c", path: "/w", writable: false }
    ])
    assert.include(failureOf({ grant: ["a=/x"] }), "requires --isolation required")
  })

  it.each(["/x", "a=x", "a=", "*=/x", "A=/x", "a=/x:wr", "a=/x:/y", "a=/x,b=/y"])("rejects the grant %s", (text) => {
    assert.include(failureOf({ isolation, grant: [text] }), `--grant: "${text}" must be`)
  })

  it("rejects the same mistakes in an embedded node", () => {
    const problemOf = (fields: object) =>
      IsolationSettings.findProblem({ ...Result.getOrThrow(resolve({})), ...fields })
    const grants = [{ function: "a", path: "/x" }]
    assert.isUndefined(problemOf({ isolation, grants }))
    assert.isUndefined(problemOf({ isolation: "off" }))
    assert.include(problemOf({ isolation: true }), `"isolation"`)
    assert.include(problemOf({ grants }), `"grants"`)
    assert.include(problemOf({ isolation, grants: [{ function: "a", path: "x" }] }), "absolute path")
  })
})
