/** Catalog behavior before and after a joining node's initial sync. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type * as Link from "../../../src/contract/protocol/Link.ts"
import { CatalogCluster } from "./CatalogCluster.ts"

/** Two nodes with a function, and a third that was away when it was deployed. */
const joined = () => {
  const cluster = new CatalogCluster({ seed: 1, ids: ["a", "b", "c"] })
  cluster.world.runFor(100)
  cluster.reign(1, "a", { replicas: ["b"] })
  cluster.get(cluster.deploy("a", "old", "1"))
  cluster.world.runFor(3000)
  cluster.kill("c")
  cluster.tellMembers()
  const current = cluster.get(cluster.deploy("a", "old", "2"))
  cluster.get(cluster.deploy("a", "new", "1"))
  cluster.start("c", undefined, true)
  cluster.world.runFor(100)
  const told: Array<Link.Functions> = []
  cluster.fork(Stream.runForEach(cluster.catalog("c").changes, (change) => Effect.sync(() => void told.push(change))))
  const resolve = (name: string) => cluster.catalog("c").resolve(name, undefined)
  return { cluster, current, resolve, isWhole: () => told.at(-1)?.whole === true }
}

describe("a node that joins", () => {
  it("never reports a function as nonexistent before reaching a peer", () => {
    const { cluster, isWhole, resolve } = joined()
    cluster.world.runFor(5000)
    assert.isFalse(isWhole())
    assert.deepInclude(cluster.error(resolve("new")), { _tag: "NotFound", unavailable: true })
    cluster.reign(2, "c", { to: ["c"] }) // The node sees no peers.
    cluster.world.runFor(60_000)
    assert.isTrue(isWhole(), "it serves what it has")
    assert.deepInclude(cluster.error(resolve("new")), { unavailable: true })
    assert.deepInclude(cluster.error(cluster.catalog("c").remove("new")), { _tag: "NotFound", unavailable: true })
  })

  it("knows the versions of a function that it wrote itself, even without a peer", () => {
    const { cluster } = joined()
    const erased = cluster.catalog("c").resolve("old", "@0123456789ab")
    cluster.reign(2, "c", { to: ["c"] })
    cluster.world.runFor(60_000)
    assert.deepInclude(cluster.error(erased), { unavailable: true })
    cluster.get(cluster.deploy("c", "old", "3"))
    assert.deepInclude(cluster.error(erased), { _tag: "NotFound", unavailable: false })
  })

  it("has every missed change by the time it reports ready", () => {
    for (const master of ["a", "c"]) {
      const { cluster, current, isWhole, resolve } = joined()
      cluster.tellMembers()
      cluster.world.runFor(200)
      assert.isFalse(isWhole(), "without a master nobody can say what there is")
      cluster.reign(2, master)
      while (!isWhole()) cluster.world.runFor(1)
      assert.strictEqual(cluster.live("c", "old"), current, `with ${master} as master`)
      assert.strictEqual(cluster.get(resolve("new")).name, "new")
      assert.deepInclude(cluster.error(resolve("never")), { unavailable: false })
    }
  })

  it("retries until the master responds", () => {
    const { cluster, current, isWhole } = joined()
    cluster.tellMembers()
    cluster.net.partition(["10.0.0.97", "10.0.0.98"], ["10.0.0.99"])
    cluster.reign(2, "a")
    cluster.world.runFor(3000)
    assert.isFalse(isWhole())
    cluster.net.heal()
    while (!isWhole()) cluster.world.runFor(1)
    assert.strictEqual(cluster.live("c", "old"), current)
  })
})
