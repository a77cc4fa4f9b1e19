/** Runs the master's source polling against an in-memory record, skipping the delays. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Result from "effect/Result"
import { ClusterManager } from "../../../src/cluster/ClusterManager.ts"
import type { ClusterView } from "../../../src/cluster/state/ClusterView.ts"
import * as CanaryAnalysis from "../../../src/rollout/CanaryAnalysis.ts"
import * as Member from "../../../src/swim/Member.ts"
import * as Coordinator from "../../../src/upgrade/Coordinator.ts"
import { LocalNode } from "../../../src/upgrade/LocalNode.ts"
import * as Release from "../../../src/upgrade/Release.ts"
import { ReleaseSource } from "../../../src/upgrade/ReleaseSource.ts"
import * as UpgradeRecord from "../../../src/upgrade/UpgradeRecord.ts"
import type { UpgradeStore } from "../../../src/upgrade/UpgradeStore.ts"

const view: ClusterView = {
  self: Member.id("a"),
  bootId: 1,
  role: "master",
  reign: undefined,
  replicas: [],
  lost: undefined,
  members: []
}

const release = Release.installed("1.0.0")
const plan = { shares: [1000], holdMs: 1000, calls: 10, byHand: false, deadlineMs: 60_000 }

export interface Master {
  readonly record: () => UpgradeRecord.UpgradeRecord
  /** The skipped delays, in milliseconds. */
  readonly pauses: ReadonlyArray<number>
}

/** Runs a master on version 1.0.0 until the scope closes. */
export const of = Effect.fnUntraced(function*(source: ReleaseSource["Service"]) {
  let record = UpgradeRecord.empty
  const pauses: Array<number> = []
  const book: UpgradeStore = {
    read: Effect.sync(() => record),
    refresh: Effect.void,
    update: (change) =>
      Effect.suspend(() => {
        const after = change(record)
        if (Result.isSuccess(after)) record = after.success
        return Effect.fromResult(after)
      }),
    nodes: Effect.succeed([]),
    numbersOf: () => Effect.succeed(CanaryAnalysis.none),
    answers: () => Effect.succeed(true)
  }
  const pauseMs: typeof source.pauseMs = (looked) => {
    pauses.push(source.pauseMs(looked))
    return 1
  }
  yield* Effect.forkScoped(Effect.provide(Coordinator.pollSource(book, { announce: false, plan }), [
    Layer.mock(ClusterManager, { view: Effect.succeed(view) }),
    Layer.mock(LocalNode, { name: "a", version: "1.0.0", installed: { release, entry: "" }, launch: undefined }),
    Layer.succeed(ReleaseSource, { ...source, pauseMs }),
    Logger.layer([])
  ]))
  const master: Master = { record: () => record, pauses }
  return master
})
