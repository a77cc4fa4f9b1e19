/** Loads and starts `OffsiteRunner` once the catalog has a plan for off-site backups. */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import { CatalogNode } from "../../catalog/CatalogNode.ts"
import * as Lazy from "../../lazy/Lazy.ts"

/** Repeats the names in `OffsiteRecord`, which a node without a plan never loads. */
const [kind, name] = ["offsite", "cluster"]

const withRunner = Lazy.fromImport(() => import("./OffsiteRunner.ts"))

export const layer = Layer.effectDiscard(Effect.gen(function*() {
  const { recordStore } = yield* CatalogNode
  const hasPlan = (): boolean => recordStore.state.values.has(`${kind}/${name}`)
  const changed = yield* Latch.make(hasPlan())
  yield* Effect.acquireRelease(
    Effect.sync(() => recordStore.feed.onChanged((each) => each === name && hasPlan() && changed.openUnsafe())),
    (unsubscribe) => Effect.sync(unsubscribe)
  )
  yield* Effect.forkScoped(Effect.andThen(changed.await, withRunner(({ run }) => run(changed))))
}))
