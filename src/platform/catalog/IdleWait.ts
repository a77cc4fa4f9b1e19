/** Lets a reconcile loop sleep until it may have work, instead of polling. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Background from "../../library/actor/Background.ts"
import { monotonicTime } from "../../library/actor/MonotonicClock.ts"
import type { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import type { RecordStore } from "./RecordStore.ts"

/** Without a change, a wait still ends after this share of the time since the last one, so that deadlines are noticed
 * and failed steps are retried. */
const share = 1 / 8
const maxMs = 60_000

/** Returns a function that waits for at least `minMs`, and then until a value of the kind or the cluster view has changed
 * since the previous wait. */
export const make = Effect.fnUntraced(function*(
  { feed }: RecordStore,
  cluster: ClusterManager["Service"],
  { kind, minMs }: { readonly kind: string; readonly minMs: number }
): Effect.fn.Return<() => Effect.Effect<void>, never, Scope.Scope> {
  const changed = yield* feed.watch(kind)
  yield* changed.open
  let changedAt = 0
  yield* Background.fork(`${kind} triggers`, Stream.runForEach(cluster.views, () => changed.open))
  return Effect.fnUntraced(function*() {
    const began = yield* monotonicTime
    const quietMs = Math.min(maxMs, share * (began - changedAt))
    if (quietMs > minMs) yield* Effect.timeoutOption(changed.await, quietMs)
    const leftMs = began + minMs - (yield* monotonicTime)
    if (leftMs > 0) yield* Effect.sleep(leftMs)
    if (changed.closeUnsafe()) changedAt = yield* monotonicTime
  })
})
