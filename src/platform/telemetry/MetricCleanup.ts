/** Ends every series of the control plane whose `function` label names a removed function. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import { Catalog } from "../catalog/Catalog.ts"
import { CatalogNode } from "../catalog/CatalogNode.ts"
import * as Cleanup from "../catalog/Cleanup.ts"
import * as VolumeRecord from "../volumes/VolumeRecord.ts"

export const layer: Layer.Layer<never, never, Catalog | CatalogNode> = Layer.effectDiscard(Effect.gen(function*() {
  const { recordStore } = yield* CatalogNode
  const catalog = yield* Catalog
  const registry = yield* Metric.MetricRegistry

  const sweep = Effect.map(catalog.values(VolumeRecord.kind), (volumes) => {
    const withVolume = new Set<string>(volumes.flatMap(([name, { isRemoved }]) => isRemoved ? [] : [name]))
    const before = registry.size
    for (const [key, { attributes, id }] of registry) {
      const name = attributes?.["function"]
      if (!/^shoal_\w/.test(id) || name === undefined || !Cleanup.isRemoved(recordStore, name)) continue
      // A volume outlives its function.
      if (!(id.includes("_volume_") && withVolume.has(name))) registry.delete(key)
    }
    // A process that is still stopping may bring a series back.
    return registry.size < before
  })
  yield* Cleanup.join(recordStore, "metrics", sweep)
}))
