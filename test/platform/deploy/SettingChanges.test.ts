/** Tests which limits count as set. */
import { assert, describe, it } from "@effect/vitest"
import * as Manifest from "../../../src/contract/Manifest.ts"
import type { Options } from "../../../src/contract/options/Options.ts"
import * as SettingChanges from "../../../src/platform/deploy/SettingChanges.ts"

const version = (limits: Partial<Manifest.Limits>, options: Options = {}) => ({
  limits: { ...Manifest.defaults, ...limits },
  options
})

describe("SettingChanges.explicitLimits", () => {
  it("includes a default value only if a deploy set it", () => {
    assert.deepStrictEqual(SettingChanges.explicitLimits(version({})), {})
    assert.deepStrictEqual(SettingChanges.explicitLimits(version({ maxConcurrency: 100, maxInstances: 4 })), {
      concurrency: 100,
      instances: 4
    })
  })
})
