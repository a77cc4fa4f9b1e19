import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as Policy from "../../../src/upgrade/sources/Policy.ts"

const listed = ["1.9.0", "stable", "v1.10.0", "2.0.0-rc.1", "1.2.4", "1.2.3", "2.0.0", "1.11.0-beta.2", "0.9.0", ""]
  .map((version) => ({ version }))

const allowed = (upTo: Policy.Policy["upTo"], { prerelease = false, running = "1.2.3" } = {}) =>
  Policy.allowed(listed, { policy: { upTo, prerelease }, running }).map(({ version }) => version)

describe("the policy for releases", () => {
  it("allows higher versions only, the highest first, however a source lists them", () => {
    assert.deepStrictEqual(allowed("patch"), ["1.2.4"])
    assert.deepStrictEqual(allowed("minor"), ["v1.10.0", "1.9.0", "1.2.4"])
    assert.deepStrictEqual(allowed("any"), ["2.0.0", "v1.10.0", "1.9.0", "1.2.4"])
    assert.deepStrictEqual(allowed("any", { prerelease: true }).slice(0, 3), ["2.0.0", "2.0.0-rc.1", "1.11.0-beta.2"])
    assert.deepStrictEqual(allowed("any", { running: "2.0.0" }), [])
    assert.deepStrictEqual(allowed("any", { running: "2.0.0-rc.1" }), ["2.0.0"])
    assert.deepStrictEqual(allowed("any", { running: "unknown" }), [])
  })

  it.prop("is total on any text, and never allows a version that is not higher", [
    Schema.Array(Schema.String),
    Schema.String
  ], ([versions, running]) => {
    const policy: Policy.Policy = { upTo: "any", prerelease: true }
    const releases = [...versions, "1.0.0"].map((version) => ({ version }))
    Policy.allowed(releases, { policy, running })
    assert.isFalse(Policy.allowed(releases, { policy, running: "1.0.0" }).some(({ version }) => version === "1.0.0"))
  })
})
