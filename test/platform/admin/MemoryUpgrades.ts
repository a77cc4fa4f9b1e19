/** An in-memory `Upgrades` service. Commands update the record, but no nodes are replaced. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Commands from "../../../src/platform/upgrade/Commands.ts"
import type * as Release from "../../../src/platform/upgrade/Release.ts"
import type * as Upgrade from "../../../src/platform/upgrade/Upgrade.ts"
import * as UpgradeRecord from "../../../src/platform/upgrade/UpgradeRecord.ts"
import { UpgradeRefused, Upgrades } from "../../../src/platform/upgrade/Upgrades.ts"

const minutes = 60_000
export const start = Date.UTC(2026, 0, 31, 12)

export const found: Release.Release = {
  version: "1.3.0",
  digest: `sha256:${"a".repeat(64)}`,
  location: "releases/1.3.0.tgz"
}

export const make = (): {
  readonly upgrades: Upgrades["Service"]
  /** Simulates progress in the current upgrade. */
  readonly change: (change: (upgrade: Upgrade.Upgrade) => Partial<Upgrade.Upgrade>) => void
} => {
  let platform: UpgradeRecord.UpgradeRecord = { ...UpgradeRecord.empty, found }
  let at = start
  const numbers = { former: { calls: 900, errors: 9 }, next: { calls: 30, errors: 0 } }
  const status = Effect.sync(() => ({
    running: "1.2.0",
    source: "releases",
    policy: "minor",
    found: platform.found,
    problem: platform.problem,
    failed: platform.failed,
    upgrade: platform.upgrade,
    numbers
  }))
  const tell = (command: Commands.Command) => {
    at += minutes
    const plan = { shares: [1000], holdMs: minutes, calls: 100, byHand: false, deadlineMs: 60 * minutes }
    const after = Commands.applyCommand(platform, command, {
      at,
      numbers,
      canReturn: true,
      running: "1.2.0",
      plan,
      master: "a",
      size: 3
    })
    if (Result.isFailure(after)) return Effect.fail(new UpgradeRefused(after.failure))
    platform = after.success
    return status
  }
  return {
    upgrades: Upgrades.of({ status, tell }),
    change: (change) => {
      if (platform.upgrade !== undefined) {
        platform = { ...platform, upgrade: { ...platform.upgrade, ...change(platform.upgrade) } }
      }
    }
  }
}
