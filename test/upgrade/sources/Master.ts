/** The part of a master that asks a source for releases, with a record in memory, and without the pauses that it would make. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Result from "effect/Result"
import { ClusterManager } from "../../../src/cluster/ClusterManager.ts"
import type { ClusterView } from "../../../src/cluster/state/ClusterView.ts"
import * as Judgement from "../../../src/rollout/Judgement.ts"
import * as Member from "../../../src/swim/Member.ts"
import type { Book } from "../../../src/upgrade/Book.ts"
import * as Lead from "../../../src/upgrade/Lead.ts"
import { OwnNode } from "../../../src/upgrade/OwnNode.ts"
import * as Platform from "../../../src/upgrade/Platform.ts"
import * as Program from "../../../src/upgrade/Program.ts"
import { ReleaseSource } from "../../../src/upgrade/ReleaseSource.ts"

const view: ClusterView = {
  self: Member.id("a"),
  bootId: 1,
  role: "master",
  reign: undefined,
  replicas: [],
  lost: undefined,
  members: []
}

const program = Program.installed("1.0.0")
const plan = { shares: [1000], holdMs: 1000, calls: 10, byHand: false, deadlineMs: 60_000 }

export interface Master {
  readonly platform: () => Platform.Platform
  /** those that it would have made, in ms */
  readonly pauses: ReadonlyArray<number>
}

/** A master of release 1.0.0, until the scope ends. */
export const of = Effect.fnUntraced(function*(source: ReleaseSource["Service"]) {
  let platform = Platform.empty
  const pauses: Array<number> = []
  const book: Book = {
    read: Effect.sync(() => platform),
    refresh: Effect.void,
    update: (change) =>
      Effect.suspend(() => {
        const after = change(platform)
        if (Result.isSuccess(after)) platform = after.success
        return Effect.fromResult(after)
      }),
    nodes: Effect.succeed([]),
    numbersOf: () => Effect.succeed(Judgement.none),
    answers: () => Effect.succeed(true)
  }
  const pauseMs: typeof source.pauseMs = (looked) => {
    pauses.push(source.pauseMs(looked))
    return 1
  }
  yield* Effect.forkScoped(Effect.provide(Lead.looks(book, { announce: false, plan }), [
    Layer.mock(ClusterManager, { view: Effect.succeed(view) }),
    Layer.mock(OwnNode, { name: "a", version: "1.0.0", installed: { program, entry: "" }, launch: undefined }),
    Layer.succeed(ReleaseSource, { ...source, pauseMs }),
    Logger.layer([])
  ]))
  const master: Master = { platform: () => platform, pauses }
  return master
})
