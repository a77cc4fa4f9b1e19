import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FeatureLevel from "../../../src/library/cluster/state/FeatureLevel.ts"
import { CatalogCluster } from "./CatalogCluster.ts"

/** Starts two nodes, of which `b` has the given level. */
const start = (level: number) => {
  const cluster = new CatalogCluster({ seed: 1, ids: ["a", "b"] })
  cluster.metas.set("b", { release: "1", eligible: true, level })
  cluster.tellMembers()
  cluster.reign(1, "a", { replicas: ["b"] })
  cluster.world.runFor(100)

  const deploy = (transactions: boolean) =>
    cluster.catalog("a").stage({
      name: "shop",
      bundle: Buffer.from("export default () => 1"),
      options: { kv: { DATA: true }, transactions }
    }).pipe(Effect.tap(({ publish }) => publish))
  return { cluster, deploy }
}

it("refuses a release export while a node cannot run it", () => {
  const { cluster } = start(FeatureLevel.oldest.level)
  const options = { releaseExport: { timeoutMs: 1000 } }
  const stage = cluster.catalog("a").stage({ name: "shop", bundle: Buffer.from("export default () => 1"), options })
  expect(cluster.error(stage).message).toMatch(/a release export requires Shoal 0\.12\.0 .* upgrade b,/)
})

describe("a version that forbids transactions", () => {
  it("is stored on every node", () => {
    const { cluster, deploy } = start(FeatureLevel.v10.level)
    cluster.get(deploy(false))
    cluster.world.runFor(1000)
    expect(cluster.get(cluster.catalog("b").list))
      .toMatchObject([{ versions: [{ manifest: { options: { transactions: false } } }] }])
  })

  it("is refused while a node cannot read it", () => {
    const { cluster, deploy } = start(FeatureLevel.oldest.level)
    expect(cluster.error(deploy(false)).message).toMatch(/"transactions": false requires Shoal 0\.12\.0 .* upgrade b,/)
    expect(cluster.live("a", "shop")).toBeUndefined()

    cluster.get(deploy(true))
    expect(cluster.live("a", "shop")).toBeDefined()
  })
})
