/** Upgrades a single node in place while a long job delays its restart. */
import { assert, describe, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as CanaryAnalysis from "../../../src/platform/rollout/CanaryAnalysis.ts"
import * as Commands from "../../../src/platform/upgrade/Commands.ts"
import * as NodeTasks from "../../../src/platform/upgrade/NodeTasks.ts"
import * as Planner from "../../../src/platform/upgrade/Planner.ts"
import * as Release from "../../../src/platform/upgrade/Release.ts"
import * as UpgradeRecord from "../../../src/platform/upgrade/UpgradeRecord.ts"

const plan = { shares: [1000], holdMs: 1000, calls: 0, byHand: false, deadlineMs: 600_000 }
const id = "0".repeat(16)

/** Runs the planner and the node's tasks once a second. The node runs the new version from `restartAt`, and is ready
 * at `readyAt`. */
const run = ({ readyAt, reports, restartAt }: { restartAt: number; readyAt: number; reports: boolean }) => {
  const start = { at: 0, master: "a", plan, running: "1.0.0", size: 1 }
  let record = Commands.begin(UpgradeRecord.empty, Release.installed("2.0.0"), start)
  let plannerWrites = 0
  for (let at = 0; at < readyAt + 60_000; at += 1000) {
    const version = at < restartAt ? "1.0.0" : "2.0.0"
    const nodes = [{ name: "a", run: 1, version, eligible: true, isAlive: true }]
    const ids = [at === 0 ? id : at.toString(16).padStart(16, "0")]
    const view = { at, nodes, ids, self: "a", successor: (name: string) => name, numbers: CanaryAnalysis.none }
    const action = Planner.step(record, { ...view, canReturn: at < restartAt })
    if (action._tag === "Write") [record, plannerWrites] = [action.record, plannerWrites + 1]
    const keep = Result.getOrElse(() => record)
    if (reports && at < restartAt && at % 30_000 === 0) record = keep(NodeTasks.recordDraining(record, { id, at }))
    if (at < readyAt) continue
    const own = {
      ...NodeTasks.start(0),
      aloneSince: 0,
      name: "a",
      run: 1,
      version,
      launch: id,
      isInPlace: true,
      isMaster: true
    }
    for (const { _tag } of NodeTasks.of(record, own, { at, nodes, by: "node" })) {
      record = keep(NodeTasks.recordLaunchState(record, { id, at, state: _tag === "Ready" ? "ready" : "serving" }))
    }
  }
  const { release, steps } = record.upgrade ?? assert.fail()
  return {
    outcome: [release.phase, release.verdict?.outcome],
    plannerWrites,
    history: steps.map(({ text }) => text).join("\n")
  }
}

describe("an in-place upgrade", () => {
  it("does not count the time that a node spends finishing jobs", () => {
    const { history, outcome } = run({ restartAt: 3_500_000, readyAt: 3_505_000, reports: true })
    assert.deepStrictEqual(outcome, ["over", "promoted"])
    assert.notInclude(history, "failed")
  })

  it("pauses once, and continues when the node turns out to run the new version", () => {
    const { history, outcome, plannerWrites } = run({ restartAt: 10_000, readyAt: 900_000, reports: false })
    assert.deepStrictEqual(outcome, ["over", "promoted"])
    assert.lengthOf(history.match(/paused/g) ?? [], 1)
    assert.isBelow(plannerWrites, 10)
  })
})
