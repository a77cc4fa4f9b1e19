/** Upgrades a real cluster that is large enough to have worker nodes behind every replica. */
import { assert, describe, it } from "@effect/vitest"
import * as Package from "./UpgradePackage.ts"
import { Trial } from "./UpgradeTrial.ts"

const size = 30

describe(`a cluster of ${size} nodes`, () => {
  it("upgrades itself under load without losing a call", async () => {
    const trial = await Trial.start({ size, perSecond: 60 })
    try {
      await trial.offer("1.1.0", Package.named("next"))
      await trial.until("every node to be replaced", ({ release }) => release?.phase === "over")
      const { names, version } = await trial.settled()
      assert.deepStrictEqual([names.length, version], [size, "1.1.0"])
      await trial.load.stop()
      assert.isTrue(trial.load.releases.has("next"))
      assert.deepStrictEqual(trial.load.losses, [])
    } finally {
      await trial.stop()
    }
  }, 900_000)
})
