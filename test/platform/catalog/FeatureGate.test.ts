import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Manifest from "../../../src/contract/Manifest.ts"
import { ClusterManager } from "../../../src/library/cluster/ClusterManager.ts"
import * as FeatureLevel from "../../../src/library/cluster/state/FeatureLevel.ts"
import { Catalog } from "../../../src/platform/catalog/Catalog.ts"
import * as FeatureCheck from "../../../src/platform/catalog/FeatureCheck.ts"
import * as FeatureGate from "../../../src/platform/catalog/FeatureGate.ts"
import { CatalogCluster } from "./CatalogCluster.ts"

const next = { level: FeatureLevel.current + 1, since: "2.0.0" }

const start = (upgraded: ReadonlyArray<string>) => {
  const cluster = new CatalogCluster({ seed: 1, ids: ["a", "b"] })
  for (const id of upgraded) cluster.metas.set(id, { release: next.since, eligible: true, level: next.level })
  cluster.tellMembers()
  cluster.reign(1, "a", { replicas: ["b"] })
  cluster.world.runFor(100)

  const use = FeatureCheck.ensure(next, "this").pipe(
    Effect.provideService(Catalog, cluster.catalog("a")),
    Effect.provideService(ClusterManager, cluster.manager("a"))
  )
  const recordUpgrade = (from: string, final: boolean) =>
    cluster.get(
      cluster.catalog("a").update(
        FeatureGate.upgradeKind,
        Manifest.FunctionName.make("shoal"),
        () => Result.succeed({ upgrade: { final, release: { from } } })
      )
    )
  return { cluster, recordUpgrade, use }
}

describe("a new feature level", () => {
  it("names the node that lacks it", () => {
    const { cluster, use } = start(["a"])
    assert.match(cluster.error(use).message, /^this requires Shoal 2\.0\.0 or later on every node: upgrade b,/)
  })

  it("is off while a rollback is possible", () => {
    const { cluster, recordUpgrade, use } = start(["a", "b"])
    recordUpgrade("1.0.0", false)
    assert.include(cluster.error(use).message, "shoal upgrade finalize")
    recordUpgrade("1.0.0", true)
    assert.isTrue(cluster.get(Effect.isSuccess(use)))
  })

  it("does not wait for an upgrade from a release that cannot return", () => {
    const { cluster, recordUpgrade, use } = start(["a", "b"])
    recordUpgrade("0.9.0", false)
    assert.isTrue(cluster.get(Effect.isSuccess(use)))
  })
})
