/** Operator commands for upgrades in a simulated cluster. */
import { assert, describe, it } from "@effect/vitest"
import * as Release from "../../../src/platform/upgrade/Release.ts"
import * as Upgrade from "../../../src/platform/upgrade/Upgrade.ts"
import { ReleaseCluster, releaseOf } from "./ReleaseCluster.ts"

const program = releaseOf("1.3.0")

/** Starts a cluster that has announced a release without applying it. */
const offered = () => {
  const cluster = new ReleaseCluster(["a", "b", "c"], {}, { announce: true })
  cluster.offered = program
  return cluster
}

describe("an upgrade", () => {
  it("can be started from any node and is visible on all of them", () => {
    const cluster = new ReleaseCluster(["a", "b", "c"], {}, { announce: true })
    assert.strictEqual(cluster.refused("b", { _tag: "apply" }).reason, "no-release")
    cluster.offered = program
    assert.match(cluster.refused("c", { _tag: "apply", version: "9.0.0" }).message, /9\.0\.0/)
    cluster.tell("c", { _tag: "apply", version: "1.3.0" })
    cluster.runFor(500)
    for (const id of ["a", "b", "c"]) {
      const { found, running, upgrade } = cluster.status(id)
      assert.deepStrictEqual([running, found], ["1.2.0", undefined])
      assert.deepInclude(upgrade, { program, former: Release.installed("1.2.0"), last: "a" })
    }
    assert.strictEqual(cluster.refused("a", { _tag: "apply" }).reason, "running")
  })

  it("that was aborted requires a manual retry", () => {
    const cluster = offered()
    cluster.tell("c", { _tag: "apply" })
    const { failed, upgrade } = cluster.tell("b", { _tag: "abort" })
    assert.deepInclude(failed[0], { version: "1.3.0", digest: program.digest })
    assert.strictEqual(upgrade?.release.phase, "returning")
    assert.match(cluster.refused("b", { _tag: "promote" }).message, /already decided: returned/)
    cluster.runFor(5000)
    assert.match(cluster.refused("b", { _tag: "apply" }).message, /an operator requested a rollback.*retry/)
    assert.strictEqual(cluster.tell("b", { _tag: "retry" }).upgrade?.release.phase, "growing")
  })

  it("sends traffic to ready canaries, and none during a rollback", () => {
    const launch = { id: "0".repeat(16), replaces: "b", name: "b.b", version: "1.3.0", at: 0, state: "ready" } as const
    const { upgrade } = offered().tell("c", { _tag: "apply" })
    assert.isDefined(upgrade)
    if (upgrade === undefined) return
    assert.isUndefined(Upgrade.canariesOf({ ...upgrade, launches: [{ ...launch, state: "asked" }] }))
    const ready = { ...upgrade, launches: [launch, { ...launch, name: "c.b", state: "failed" as const }] }
    assert.deepStrictEqual(Upgrade.canariesOf(ready), { nodes: ["b.b"], share: 1000, stage: "1.3.0/1/0" })
    // One canary in a three-node cluster cannot take half the traffic.
    const half = { ...ready, release: { ...upgrade.release, stage: 1 } }
    assert.strictEqual(Upgrade.canariesOf(half)?.share, 2500)
    assert.isUndefined(Upgrade.canariesOf({ ...ready, release: { ...upgrade.release, phase: "returning" } }))
  })
})
