/** Runs the master's source polling against an in-memory record, skipping the delays. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import { ClusterManager } from "../../../../src/library/cluster/ClusterManager.ts"
import type { ClusterView } from "../../../../src/library/cluster/state/ClusterView.ts"
import * as Member from "../../../../src/library/swim/Member.ts"
import * as CanaryAnalysis from "../../../../src/platform/rollout/CanaryAnalysis.ts"
import * as Coordinator from "../../../../src/platform/upgrade/Coordinator.ts"
import { LocalNode } from "../../../../src/platform/upgrade/LocalNode.ts"
import * as Release from "../../../../src/platform/upgrade/Release.ts"
import { ReleaseSource } from "../../../../src/platform/upgrade/ReleaseSource.ts"
import * as UpgradeRecord from "../../../../src/platform/upgrade/UpgradeRecord.ts"
import type { UpgradeStore } from "../../../../src/platform/upgrade/UpgradeStore.ts"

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
    idleWait: Effect.succeed(() => Effect.sleep("1 second")),
    answers: () => Effect.succeed(true)
  }
  const pauseMs: typeof source.pauseMs = (looked) => {
    pauses.push(source.pauseMs(looked))
    return 1
  }
  yield* Effect.provide(Coordinator.startPolling(book, { announce: false, plan }), [
    Layer.mock(ClusterManager, { view: Effect.succeed(view), views: Stream.make(view) }),
    Layer.mock(LocalNode, { name: "a", version: "1.0.0", installed: { release, entry: "" }, launch: undefined }),
    Layer.succeed(ReleaseSource, { ...source, pauseMs }),
    Logger.layer([])
  ])
  const master: Master = { record: () => record, pauses }
  return master
})
