import { describe, expect, it } from "vitest"
import * as Manifest from "../../src/contract/Manifest.ts"
import * as VersionLevel from "../../src/contract/VersionLevel.ts"

describe("a version's feature level", () => {
  it("is absent with the default settings", () => {
    expect(VersionLevel.of({ limits: Manifest.defaults, options: {} })).toBeUndefined()
  })

  it.each([
    { limits: { minInstances: 1 }, level: 1, feature: `using "minInstances"` },
    { options: { keepPrefix: false, health: "/", graceMs: 0 }, level: 2, feature: `using "health" and "graceMs"` },
    { options: { schedules: [{ cron: "* * * * *" }] }, level: 1, feature: `using "schedules"` },
    { options: { schedules: [{ cron: "* * * * *", command: "true" }] }, level: 3, feature: `using "command"` },
    { options: { volumes: ["data"] }, limits: { maxIdleMs: 300_000 }, level: 4, feature: `using "maxIdleMs"` },
    { options: { group: "a" }, limits: { maxIdleMs: 300_000 }, level: 5, feature: `using "group"` }
  ])("is $level for $feature", ({ feature, level, ...version }) => {
    expect(VersionLevel.of(version)).toMatchObject({ level: { level }, feature })
  })
})
