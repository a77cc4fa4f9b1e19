/** Keeps a `ReignHistory` up to date until its scope closes. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Background from "../../library/actor/Background.ts"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import type { ClusterView } from "../../library/cluster/state/ClusterView.ts"
import * as ReignHistory from "./ReignHistory.ts"

export type Record = () => ReignHistory.ReignHistory["list"]

export const make: Effect.Effect<Record, never, ClusterManager | Scope.Scope> = Effect.gen(function*() {
  const cluster = yield* ClusterManager
  let reigns = ReignHistory.empty
  const follow = (view: ClusterView) =>
    Effect.map(Clock.currentTimeMillis, (now) => {
      reigns = ReignHistory.follow(reigns, view, now)
    })
  yield* follow(yield* cluster.view)
  yield* Background.fork("master history", Stream.runForEach(cluster.views, follow))
  return () => reigns.list
})
