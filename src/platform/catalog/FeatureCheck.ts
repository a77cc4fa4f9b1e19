/** Applies `FeatureGate` for code that uses the `Catalog` service and has no access to the record store. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import type { FeatureLevel } from "../../library/cluster/state/FeatureLevel.ts"
import { Catalog } from "./Catalog.ts"
import * as FeatureGate from "./FeatureGate.ts"

/** Fails unless the cluster may use a feature level. The error message begins with `feature`. */
export const ensure = Effect.fnUntraced(function*(needed: FeatureLevel, feature: string) {
  const view = yield* (yield* ClusterManager).view
  const upgrade = Option.getOrUndefined(yield* (yield* Catalog).value(FeatureGate.upgradeKind, "shoal"))
  yield* Effect.fromResult(FeatureGate.check({ view, upgrade }, needed, feature))
})
