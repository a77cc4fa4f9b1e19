/** Tests which settings a deploy reports as lost. */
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

describe("SettingChanges.lost", () => {
  it("lists removed options and reset limits", () => {
    const before = version({ memoryMb: 900, bodyBytes: 5, minInstances: 1 }, {
      runtime: "process",
      singleInstance: true,
      schedules: [{ cron: "0 3 * * *" }, { cron: "0 4 * * *" }],
      jobs: { attempts: 2, concurrency: 1 }
    })
    const after = version({ memoryMb: 512 }, {
      runtime: "process",
      schedules: [{ cron: "0 4 * * *" }],
      jobs: { attempts: 3 }
    })
    assert.deepStrictEqual(SettingChanges.lost(before, after), [
      "memoryMb (was 900)",
      "bodyBytes (was 5)",
      "minInstances (was 1)",
      "singleInstance (was true)",
      `{"cron":"0 3 * * *"} from schedules`,
      "jobs.concurrency (was 1)"
    ])
  })

  it("ignores new values, secrets and a change of runtime", () => {
    const before = version({ timeoutMs: 50 }, { affinity: "cookie", secrets: { A: "A" } })
    const after = version({ timeoutMs: 60, memoryMb: 512 }, { affinity: "header:X", runtime: "process" })
    assert.isEmpty(SettingChanges.lost(before, after))
    assert.isEmpty(SettingChanges.lost(version({ memoryMb: 512 }), version({ memoryMb: 512 }, { runtime: "process" })))
  })
})
