import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as Policy from "../../../../src/platform/upgrade/sources/Policy.ts"

const listed = ["1.9.0", "stable", "v1.10.0", "2.0.0-rc.1", "1.2.4", "1.2.3", "2.0.0", "1.11.0-beta.2", "0.9.0", ""]
  .map((version) => ({ version }))

const allowed = (upTo: Policy.Policy["upTo"], { prerelease = false, running = "1.2.3" } = {}) =>
  Policy.allowed(listed, { policy: { upTo, prerelease }, running }).map(({ version }) => version)

describe("the release policy", () => {
  it("allows only newer versions and sorts them newest first", () => {
    assert.deepStrictEqual(allowed("patch"), ["1.2.4"])
    assert.deepStrictEqual(allowed("minor"), ["v1.10.0", "1.9.0", "1.2.4"])
    assert.deepStrictEqual(allowed("any"), ["2.0.0", "v1.10.0", "1.9.0", "1.2.4"])
    assert.deepStrictEqual(allowed("any", { prerelease: true }).slice(0, 3), ["2.0.0", "2.0.0-rc.1", "1.11.0-beta.2"])
    assert.deepStrictEqual(allowed("any", { running: "2.0.0" }), [])
    assert.deepStrictEqual(allowed("any", { running: "2.0.0-rc.1" }), ["2.0.0"])
    assert.deepStrictEqual(allowed("any", { running: "unknown" }), [])
  })

  it.prop("handles arbitrary text and only ever allows newer versions", [
    Schema.Array(Schema.String),
    Schema.String
  ], ([versions, running]) => {
    const policy: Policy.Policy = { upTo: "any", prerelease: true }
    const releases = [...versions, "1.0.0"].map((version) => ({ version }))
    Policy.allowed(releases, { policy, running })
    assert.isFalse(Policy.allowed(releases, { policy, running: "1.0.0" }).some(({ version }) => version === "1.0.0"))
  })
})
