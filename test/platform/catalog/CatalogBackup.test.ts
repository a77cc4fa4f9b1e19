import { assert, describe, it } from "@effect/vitest"
import * as Option from "effect/Option"
import * as Store from "../../../src/library/cluster/Store.ts"
import * as Conflicts from "../../../src/platform/catalog/Conflicts.ts"
import * as Snapshot from "../../../src/platform/catalog/Snapshot.ts"
import { CatalogCluster } from "./CatalogCluster.ts"

const ids = ["a", "b", "c"]

const start = (prepare: (cluster: CatalogCluster) => void = () => {}): CatalogCluster => {
  const cluster = new CatalogCluster({ seed: 1, ids })
  cluster.world.runFor(100)
  prepare(cluster)
  cluster.tellMembers()
  cluster.world.runFor(100)
  cluster.reign(1, "a", { replicas: ["b"] })
  cluster.world.runFor(500)
  return cluster
}

const recordAt = (cluster: CatalogCluster, at = "a") =>
  Option.getOrThrow(cluster.get(cluster.catalog(at).describe("shop")))

/** Deploys some versions to a new cluster and backs them up. */
const backedUp = (count: number) => {
  const source = start()
  const { backup } = source.catalog("c")
  source.get(source.catalog("a").deploy({ name: "shop", bundle: Buffer.from("beta"), alias: "beta", env: { A: "1" } }))
  const versions = Array.from({ length: count }, (_, i) => source.get(source.deploy("a", "shop", `code ${i}`)))
  source.get(backup.catchUp)
  const snapshot = Snapshot.fromRecord(recordAt(source, "c"))
  const blobs = snapshot.versions.map(({ bundle }) =>
    [bundle, Option.getOrThrow(source.get(backup.read(bundle)))] as const
  )
  const restore = (cluster: CatalogCluster, overwrite = false) => {
    const target = cluster.catalog("c").backup
    for (const [digest, bytes] of blobs) cluster.get(target.receive(digest, bytes))
    return target.restore({ snapshot, overwrite })
  }
  return { source, snapshot, versions, restore }
}

describe("restoring a function", () => {
  it("reproduces its versions, aliases and history on every node, and is idempotent", () => {
    const { restore, snapshot } = backedUp(12)
    const target = start()
    assert.strictEqual(target.get(restore(target)), "restored")
    for (const { bundle } of snapshot.versions) assert.deepStrictEqual(target.holders("shop", bundle), ids)
    assert.strictEqual(target.get(restore(target, true)), "unchanged")
    for (const id of ids) assert.deepStrictEqual(Snapshot.fromRecord(recordAt(target, id)), snapshot)
    assert.isEmpty(Conflicts.of(recordAt(target)))
    const next = target.get(target.deploy("b", "shop", "next"))
    assert.strictEqual(target.live("a", "shop"), next)
  })

  it("brings back a removed function, which can be removed again", () => {
    const { restore, snapshot, source } = backedUp(3)
    source.get(source.catalog("a").remove("shop"))
    assert.strictEqual(source.get(restore(source)), "restored")
    assert.deepStrictEqual(Snapshot.fromRecord(recordAt(source)), snapshot)
    assert.isEmpty(Conflicts.of(recordAt(source)))
    source.get(source.catalog("a").remove("shop"))
    assert.isUndefined(source.live("a", "shop"))
  })

  it("replaces a later deploy only when asked to, and keeps the existing versions", () => {
    const { restore, versions } = backedUp(10)
    const target = start()
    const existing = ["x", "y", "z"].map((code) => target.get(target.deploy("a", "shop", code)))
    assert.strictEqual(target.get(restore(target)), "conflict")
    assert.strictEqual(target.live("a", "shop"), existing[2])
    assert.strictEqual(target.get(restore(target, true)), "overwritten")
    assert.strictEqual(target.live("a", "shop"), versions[9])
    assert.includeMembers(recordAt(target).versions.map(({ manifest }) => manifest.version), existing)
    assert.isEmpty(Conflicts.of(recordAt(target)))
  })

  it("succeeds when a disk fills up, and writes to that disk once there is room", () => {
    const { restore } = backedUp(3)
    let isFull = false
    const target = start((cluster) => {
      cluster.kill("b")
      cluster.start("b", (files) => {
        const store = Store.makeMemory(files)
        const full = (path: string) =>
          new Store.StoreError({ operation: "replace", path, reason: "Full", detail: "no space left" })
        return { ...store, replace: (path, bytes) => isFull ? full(path) : store.replace(path, bytes) }
      })
    })
    const write = restore(target)
    isFull = true
    assert.strictEqual(target.get(write), "restored")
    assert.notInclude(target.holders("shop"), "b")
    isFull = false
    target.world.runFor(20_000)
    assert.sameMembers([...target.holders("shop")], [...ids])
  })

  it("rejects missing code and an edited version", () => {
    const { snapshot } = backedUp(1)
    const target = start()
    const failure = (snapshot: Snapshot.Snapshot): string =>
      target.error(target.catalog("c").backup.restore({ snapshot, overwrite: false })).message
    assert.include(failure(snapshot), "has the bundle")
    const versions = snapshot.versions.map((manifest) => ({ ...manifest, env: { A: "2" } }))
    assert.include(failure({ ...snapshot, versions }), "does not match its version ID")
    assert.isUndefined(target.live("a", "shop"))
  })
})
