/** Lets each feature of the control plane free what it keeps for a function, once that function has been removed. The
 * gateway has its own list. */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import * as Background from "../../library/actor/Background.ts"
import * as CatalogState from "./CatalogState.ts"
import type { RecordStore } from "./RecordStore.ts"

/** Returns true if something is still in use, and the sweep must be repeated. */
export type Sweep = Effect.Effect<boolean>

const firstDelayMs = 2000
const maxDelayMs = 60_000

/** False for a function that this node merely does not know. */
export const isRemoved = (recordStore: Pick<RecordStore, "get">, name: string): boolean => {
  const record = recordStore.get(name)
  return record?.removed !== undefined && !CatalogState.isVisible(record)
}

/** Runs `sweep` shortly after every removal. Call the result for a name that gains state, in case it is already gone. */
export const join = Effect.fnUntraced(function*(
  recordStore: RecordStore,
  label: string,
  sweep: Sweep
): Effect.fn.Return<(name: string) => void, never, Scope.Scope> {
  const isDue = yield* Latch.make()
  const check = (name: string): void => {
    if (isRemoved(recordStore, name)) isDue.openUnsafe()
  }
  yield* recordStore.feed.subscribe(check)

  const round = Effect.gen(function*() {
    yield* Effect.sleep(firstDelayMs)
    yield* isDue.close
    yield* (yield* sweep) ? Effect.timeoutOption(isDue.await, maxDelayMs) : isDue.await
  })
  yield* Background.fork(`cleanup of ${label}`, isDue.whenOpen(Effect.forever(round)))
  return check
})
