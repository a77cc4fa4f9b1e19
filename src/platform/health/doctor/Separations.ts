/** Selects the separated members that still matter. A node may remember a version after it has been replaced. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { Catalog } from "../../catalog/Catalog.ts"
import * as CatalogState from "../../catalog/CatalogState.ts"
import type * as Group from "../../functions/protocol/Group.ts"
import * as RolloutRecord from "../../rollout/RolloutRecord.ts"
import * as RolloutState from "../../rollout/RolloutState.ts"

const isInUse = Effect.fnUntraced(function*({ name, version }: Group.Separation) {
  const catalog = yield* Catalog
  const targets = Option.match(yield* catalog.describe(name), { onNone: () => ({}), onSome: CatalogState.targets })
  // The `rollout` alias remains after a rollout ends.
  const hasCanary = Option.exists(yield* catalog.value(RolloutRecord.kind, name), (_) => !RolloutState.isOver(_))
  return Object.entries(targets).some(([alias, target]) =>
    target === version && (alias !== RolloutRecord.alias || hasCanary)
  )
})

/** Keeps the live, aliased and canary versions. */
export const inUse = <S extends Group.Separation>(
  all: ReadonlyArray<S>
): Effect.Effect<ReadonlyArray<S>, never, Catalog> => Effect.filter(all, isInUse)
