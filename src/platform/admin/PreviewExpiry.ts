/** Removes expired previews and the histories of removed projects, on the master. It sets no timer unless there are any. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import * as Background from "../../library/actor/Background.ts"
import * as Problems from "../../library/actor/Problems.ts"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import { Catalog } from "../catalog/Catalog.ts"
import { CatalogNode } from "../catalog/CatalogNode.ts"
import * as Lazy from "../lazy/Lazy.ts"
import * as ProjectRecord from "../projects/ProjectRecord.ts"

/** How soon a new master takes over, and a failed removal is repeated. */
const pollMs = 30_000
const minPauseMs = 1000
/** A failure within this time of the expiry may be a deploy that holds the lock. */
const patienceMs = 5 * 60_000

const withRemoval = Lazy.fromImport(() => import("./ProjectRemoval.ts"))

/** Returns the time until the next pass, or undefined if none is needed. */
const pass = Effect.gen(function*() {
  const { role } = yield* (yield* ClusterManager).view
  const now = yield* Clock.currentTimeMillis
  const previews = (yield* (yield* Catalog).values(ProjectRecord.kind))
    .flatMap(([, record]) => {
      const endsAt = ProjectRecord.expiresAt(record)
      return endsAt === undefined ? [] : [{ owner: record.owner, leftMs: endsAt - now }]
    })

  const problems: Array<Problems.Report & { readonly subject: string }> = []
  for (const { leftMs, owner } of previews.filter(({ leftMs }) => role === "master" && leftMs <= 0)) {
    const result = yield* Effect.result(withRemoval((_) => _.expire(owner)))
    if (Result.isSuccess(result) || -leftMs < patienceMs) continue
    problems.push({
      check: "functions",
      subject: ProjectNames.keyOf(owner),
      message: `${ProjectNames.describe(owner)} has expired, but cannot be removed: ${result.failure}`,
      remedy: "Fix the cause, and the master removes it."
    })
  }
  yield* Problems.replace("previews", problems, { isListed: true })
  return previews.length === 0
    ? undefined
    : Math.min(pollMs, ...previews.map(({ leftMs }) => leftMs).filter((ms) => ms > 0))
})

export const layer = Layer.effectDiscard(Effect.gen(function*() {
  const changed = yield* (yield* CatalogNode).recordStore.feed.watch(ProjectRecord.kind.name)
  const round = Effect.gen(function*() {
    yield* changed.close
    const waitMs = yield* pass
    yield* waitMs === undefined ? changed.await : Effect.timeoutOption(changed.await, waitMs)
    yield* Effect.sleep(minPauseMs)
  })
  yield* Background.fork("preview expiry", Effect.forever(round))
}))
