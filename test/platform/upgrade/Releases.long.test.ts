/** End-to-end upgrades in a simulated cluster. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import { toStatus } from "../../../src/platform/admin/UpgradeRoutes.ts"
import * as UpgradeText from "../../../src/platform/api/UpgradeText.ts"
import * as Metrics from "../../../src/platform/upgrade/Metrics.ts"
import * as Replacement from "../../../src/platform/upgrade/Replacement.ts"
import { ReleaseCluster, releaseOf } from "./ReleaseCluster.ts"

const ids = ["a", "b", "c"]
const next = releaseOf("1.3.0")

/** Publishes a newer release and advances the clock. */
const released = (cluster: ReleaseCluster, ms = 60_000): ReleaseCluster => {
  cluster.offered = next
  cluster.runFor(ms)
  return cluster
}

describe("a cluster with a release source", () => {
  it("upgrades every node, with the master last", () => {
    const cluster = released(new ReleaseCluster(ids))
    assert.deepStrictEqual(cluster.alive, ["A 1.3.0", "B 1.3.0", "C 1.3.0"])
    assert.strictEqual(cluster.serving.size, 3)
    assert.isAtLeast(cluster.leastServing, 3)
    assert.deepStrictEqual(cluster.gone.at(-1), "a")
    assert.strictEqual(cluster.record.upgrade?.release.verdict?.reason, "judged")
    // The rollback window is still open.
    assert.isFalse(cluster.record.upgrade?.final)
  })

  it("reports each step as a log line, a metric and an event", () => {
    const cluster = released(new ReleaseCluster(ids))
    const steps = (cluster.record.upgrade?.steps ?? []).map(({ text }) => text)
    const { count } = Effect.runSync(
      Effect.provideService(Metric.value(Metrics.steps), Metric.MetricRegistry, cluster.metrics)
    )
    assert.isAbove(steps.length, 10)
    assert.deepStrictEqual(cluster.logged, steps)
    assert.deepStrictEqual(cluster.announced.map(({ text }) => text), steps)
    assert.strictEqual(count, steps.length)
  })

  it("upgrades only after two identical polls", () => {
    const cluster = new ReleaseCluster(ids)
    cluster.isFlickering = true
    assert.isUndefined(released(cluster, 10_000).record.upgrade)
    cluster.isFlickering = false
    assert.isDefined(released(cluster, 3000).record.upgrade)
  })

  it("only reports a release under the announce policy", () => {
    const cluster = released(new ReleaseCluster(ids, {}, { announce: true }))
    assert.deepStrictEqual([cluster.record.found, cluster.record.upgrade], [next, undefined])
    cluster.tell("b", { _tag: "apply" })
    cluster.runFor(60_000)
    assert.deepStrictEqual(cluster.alive, ["A 1.3.0", "B 1.3.0", "C 1.3.0"])
  })

  it("aborts on a higher error rate and waits for a manual retry", () => {
    const cluster = new ReleaseCluster(ids)
    cluster.errors = 0.3
    released(cluster)
    assert.deepStrictEqual(cluster.alive, ["a 1.2.0", "b 1.2.0", "c 1.2.0"])
    assert.match(cluster.record.failed[0]?.reason ?? "", /^\d+ of \d+ calls failed; on 1\.2\.0, 0 of/)
    const { steps } = cluster
    cluster.errors = 0
    cluster.runFor(60_000)
    assert.deepStrictEqual(cluster.steps, steps)
    cluster.tell("c", { _tag: "retry" })
    cluster.runFor(60_000)
    assert.deepStrictEqual(cluster.alive, ["A 1.3.0", "B 1.3.0", "C 1.3.0"])
  })

  for (const broken of ["SyntaxError: unexpected token", "refused"]) {
    it(`aborts with the reason when a release cannot start (${broken})`, () => {
      const cluster = new ReleaseCluster(ids)
      cluster.broken = broken
      released(cluster)
      assert.deepStrictEqual(cluster.alive, ["a 1.2.0", "b 1.2.0", "c 1.2.0"])
      assert.match(cluster.record.failed[0]?.reason ?? "", /^[BC] failed: (SyntaxError|no room)/)
      assert.strictEqual(cluster.launches.size, broken === "refused" ? 0 : 3)
      const { release } = toStatus(cluster.status("a"))
      assert.isNotNull(release)
      assert.match(UpgradeText.describeState(release), /rolled back, because [BC] failed: (SyntaxError|no room)/)
    })
  }

  for (
    const [why, broken, reason] of [
      ["although calls arrive", undefined, "the canary was not promoted by the deadline"],
      ["because its nodes are never started", "slow", "no upgraded node was ready by the deadline"]
    ] as const
  ) {
    it(`rolls back at the deadline when an upgrade stalls ${why}`, () => {
      const cluster = new ReleaseCluster(ids, { holdMs: 60_000, deadlineMs: 20_000 })
      cluster.broken = broken
      released(cluster, 40_000)
      assert.deepStrictEqual(cluster.alive, ["a 1.2.0", "b 1.2.0", "c 1.2.0"])
      assert.strictEqual(cluster.record.failed[0]?.reason, reason)
    })
  }

  it("pauses at the deadline if there was no traffic", () => {
    const cluster = new ReleaseCluster(ids, { deadlineMs: 30_000 })
    cluster.callsEveryMs = Infinity
    released(cluster)
    assert.deepInclude(cluster.record.upgrade?.release, { phase: "paused", paused: "no-traffic" })
    assert.strictEqual(cluster.serving.size, 3)
    cluster.tell("a", { _tag: "abort" })
    cluster.runFor(10_000)
    assert.deepStrictEqual(cluster.alive, ["a 1.2.0", "b 1.2.0", "c 1.2.0"])
  })

  it("requires a working canary even when no calls are required", () => {
    const plan = { calls: 0, deadlineMs: 400_000 }
    const cluster = new ReleaseCluster(ids, plan)
    cluster.callsEveryMs = Infinity
    assert.deepStrictEqual(released(cluster).alive, ["A 1.3.0", "B 1.3.0", "C 1.3.0"])
    const unable = new ReleaseCluster(ids, plan)
    unable.callsEveryMs = Infinity
    unable.isUnable = true
    released(unable, 500_000)
    assert.deepStrictEqual(unable.alive, ["a 1.2.0", "b 1.2.0", "c 1.2.0"])
    assert.match(unable.record.failed[0]?.reason ?? "", /was not ready within 300 s/)
  })

  it("upgrades a single node, and nodes that restart in place", () => {
    assert.deepStrictEqual(released(new ReleaseCluster(["a"])).alive, ["A 1.3.0"])
    const cluster = released(new ReleaseCluster(ids, {}, { isInPlace: true }))
    assert.deepStrictEqual(cluster.alive, ["a 1.3.0", "b 1.3.0", "c 1.3.0"])
    assert.isAtLeast(cluster.leastServing, 2)
    assert.deepStrictEqual(released(new ReleaseCluster(["a"], {}, { isInPlace: true })).alive, ["a 1.3.0"])
  })

  it("rolls back to the running release after an upgrade that failed in between", () => {
    const cluster = released(new ReleaseCluster(ids, {}, { isInPlace: true }), 25_000)
    for (const [version, errors] of [["1.4.0", 0.3], ["1.5.0", 0]] as const) {
      cluster.offered = releaseOf(version)
      cluster.errors = errors
      cluster.runFor(25_000)
    }
    assert.deepStrictEqual(cluster.alive, ["a 1.5.0", "b 1.5.0", "c 1.5.0"])
    cluster.tell("a", { _tag: "abort" })
    cluster.runFor(15_000)
    assert.deepStrictEqual(cluster.alive, ["a 1.3.0", "b 1.3.0", "c 1.3.0"])
  })

  it("replaces a node that an earlier upgrade left behind, but not one that an operator upgraded", () => {
    const cluster = released(new ReleaseCluster(ids, {}, { isInPlace: true }), 25_000)
    cluster.offered = releaseOf("1.4.0")
    while (cluster.record.upgrade?.program.version !== "1.4.0") cluster.runFor(10)
    const { upgrade } = cluster.record
    const nodes = ["1.2.0", "1.4.0", "1.9.0"].map((version) => (
      { name: `on-${version}`, version, run: 1, eligible: true, isAlive: true }
    ))
    const outdated = Replacement.nodesToReplace("1.4.0", upgrade, { at: 0, nodes, successor: (name) => name })
    assert.deepStrictEqual(outdated.map(({ version }) => version), ["1.2.0"])
  })

  it("stays aborted when a canary that was still starting joins afterwards", () => {
    const cluster = new ReleaseCluster(ids)
    cluster.offered = next
    while (cluster.launches.size === 0) cluster.runFor(10)
    cluster.tell("a", { _tag: "abort" })
    cluster.runFor(3000)
    assert.include(cluster.alive, "B 1.3.0")
    assert.strictEqual(cluster.record.upgrade?.release.phase, "over")
    cluster.runFor(12_000)
    assert.deepStrictEqual(cluster.alive, ["a 1.2.0", "b 1.2.0", "c 1.2.0"])
  })

  for (
    const [whose, nodes, name] of [["a canary", ids, "B"], ["the last", ids, "A"], ["the only", ["a"], "A"]] as const
  ) {
    it(`keeps a node until it is replaced again if ${whose} replacement crashes before gossip notices`, () => {
      const cluster = new ReleaseCluster(nodes)
      cluster.offered = next
      const isServing = () => cluster.steps.some((step) => step.includes(`${name} is serving`))
      while (!isServing()) cluster.runFor(5)
      cluster.end(name, 5000)
      cluster.runFor(60_000)
      assert.deepStrictEqual(cluster.alive, nodes.map((id) => `${id.toUpperCase()} 1.3.0`), cluster.steps.join("\n"))
      assert.isAtLeast(cluster.leastServing, nodes.length)
      assert.isTrue(cluster.steps.some((step) => step.endsWith(`${name} failed: it was ended`)))
    })
  }

  it("rolls back in place", () => {
    const cluster = new ReleaseCluster(ids, {}, { isInPlace: true })
    cluster.errors = 0.3
    assert.deepStrictEqual(released(cluster).alive, ["a 1.2.0", "b 1.2.0", "c 1.2.0"])
    assert.strictEqual(cluster.record.upgrade?.release.phase, "over")
  })
})
