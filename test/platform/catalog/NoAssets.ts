/** The asset cache of a simulated node whose functions have no assets. Extracting any is a defect. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { AssetCache } from "../../../src/platform/catalog/AssetCache.ts"

export const layer: Layer.Layer<AssetCache> = Layer.mock(AssetCache)({
  platform: "linux-x64-glibc",
  location: (name, path) => `${name}/${path}`,
  remove: () => Effect.void
})
