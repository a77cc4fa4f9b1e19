import { assert, describe, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as Manifest from "../../../src/contract/Manifest.ts"
import * as FeatureGate from "../../../src/platform/catalog/FeatureGate.ts"
import { CatalogCluster } from "./CatalogCluster.ts"

describe("FeatureGate", () => {
  it("refuses --buffering while a rollback to 0.4.0 is possible", () => {
    const cluster = new CatalogCluster({ seed: 1, ids: ["a", "b"] })
    cluster.tellMembers()
    cluster.reign(1, "a", { replicas: ["b"] })
    cluster.world.runFor(100)
    const catalog = cluster.catalog("a")
    const upgrade = (final: boolean) =>
      catalog.update(
        FeatureGate.upgradeKind,
        Manifest.FunctionName.make("shoal"),
        () => Result.succeed({ upgrade: { final, release: { from: "0.4.0" } } })
      )
    const bundle = Buffer.from("export default () => 1")
    const stage = catalog.stage({ name: "shop", bundle, options: { buffering: "on" } })
    cluster.get(upgrade(false))
    assert.match(cluster.error(stage).message, /"buffering" requires Shoal 0\.5\.0/)
    cluster.get(upgrade(true))
    assert.deepStrictEqual(cluster.get(stage).manifest.options, { buffering: "on" })
  })
})
