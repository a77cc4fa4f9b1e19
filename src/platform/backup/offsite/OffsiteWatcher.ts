/** Loads and starts `OffsiteRunner` once the catalog has a plan for off-site backups. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Background from "../../../library/actor/Background.ts"
import { CatalogNode } from "../../catalog/CatalogNode.ts"
import * as Lazy from "../../lazy/Lazy.ts"

/** Repeats the names in `OffsiteRecord`, which a node without a plan never loads. */
const kind = "offsite"
const name = "cluster"

const withRunner = Lazy.fromImport(() => import("./OffsiteRunner.ts"))

export const layer = Layer.effectDiscard(Effect.gen(function*() {
  const { recordStore } = yield* CatalogNode
  const changed = yield* recordStore.feed.watch(kind)
  const planned = Effect.suspend(() => recordStore.state.values.has(`${kind}/${name}`) ? Effect.void : changed.await)
  yield* Background.fork("off-site backups", Effect.andThen(planned, withRunner(({ run }) => run(changed))))
}))
