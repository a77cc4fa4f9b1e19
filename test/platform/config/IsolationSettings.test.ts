import { assert, describe, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as IsolationSettings from "../../../src/platform/config/IsolationSettings.ts"
import * as NodeSettings from "../../../src/platform/config/NodeSettings.ts"

const resolve = (flags: NodeSettings.Flags, env = {}) =>
  NodeSettings.resolve({ flags, env, hostname: "box", home: "/home/ada", version: "1.2.3", keyed: true })
const failureOf = (flags: NodeSettings.Flags, env = {}) => Result.getOrThrow(Result.flip(resolve(flags, env)))
const isolation = "required"

describe("IsolationSettings", () => {
  it("is off by default, and otherwise requires admin tokens", () => {
    assert.doesNotHaveAnyKeys(Result.getOrThrow(resolve({})), ["isolation", "adminAuth"])
    assert.include(Result.getOrThrow(resolve({ isolation })), { isolation, adminAuth: "required" })
    assert.match(failureOf({ isolation }, { SHOAL_ADMIN_AUTH: "optional" }), /^SHOAL_ADMIN_AUTH: .*\(--isolation\)/)
  })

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
    assert.isUndefined(problemOf({ isolation: "off", adminAuth: "optional" }))
    assert.include(problemOf({ isolation: true }), `"isolation"`)
    assert.include(problemOf({ isolation, adminAuth: "optional" }), `"adminAuth"`)
    assert.include(problemOf({ grants }), `"grants"`)
    assert.include(problemOf({ isolation, grants: [{ function: "a", path: "x" }] }), "absolute path")
  })
})
