/** Repair, readiness and handover of bundles as nodes come and go. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { createHash } from "node:crypto"
import * as AssetIndex from "../../../src/contract/AssetIndex.ts"
import type * as Link from "../../../src/contract/protocol/Link.ts"
import * as Store from "../../../src/library/cluster/Store.ts"
import { CatalogCluster } from "./CatalogCluster.ts"

const old = ["a", "b", "c"]

/** Three nodes with four versions of `f`, and a function `site` with an asset. */
const setup = () => {
  const cluster = new CatalogCluster({ seed: 1, ids: old })
  cluster.reign(1, "a", { replicas: ["b", "c"] })
  cluster.world.runFor(100)
  const asset = Buffer.from("export default () => 1")
  const digest = createHash("sha256").update(asset).digest("hex")
  const index = AssetIndex.encode({
    entry: "code.mjs",
    parts: [{ digest, size: asset.length }],
    files: [{ path: "code.mjs", slices: [[0, 0, asset.length]] }]
  })
  const versions = ["1", "2", "3", "4"].map((code) => cluster.get(cluster.manifest("a", "f", code)))
  cluster.get(cluster.catalog("a").receivePart(digest, asset))
  const site = cluster.get(cluster.catalog("a").deploy({ name: "site", bundle: index }))
  cluster.world.runFor(3000)
  const bundles = [...versions, site].map(({ bundle }) => `bundles/${bundle}`)
  const full = new Set<string>()
  /** Starts a node, with an empty disk unless it had one. Returns its latest message to the gateway. */
  const join = (id: string, replicas = ["b", "c"]) => {
    if (!cluster.disks.has(id)) cluster.disks.set(id, new Map())
    const disk = (files: Map<string, Uint8Array>): Store.Store["Service"] => {
      const store = Store.makeMemory(files)
      return {
        ...store,
        replace: (path, bytes) =>
          full.has(id) && !path.startsWith("records/")
            ? new Store.StoreError({ operation: "replace", path, reason: "Full", detail: "no space left" })
            : store.replace(path, bytes)
      }
    }
    cluster.start(id, disk, true, Store.makeMemory(new Map()))
    cluster.world.runFor(10)
    let latest: Link.Functions | undefined
    cluster.fork(Stream.runForEach(cluster.catalog(id).changes, (change) => Effect.sync(() => void (latest = change))))
    cluster.tellMembers()
    cluster.reign(1, "a", { replicas })
    return () => latest
  }
  const untilReady = (latest: ReturnType<typeof join>, millis = 1000) => {
    for (let waited = 0; waited < millis && latest()?.whole !== true; waited++) cluster.world.runFor(1)
    assert.isTrue(latest()?.whole)
  }
  /** In the order in which they were written. */
  const code = (id: string) => [...cluster.disks.get(id)?.keys() ?? []].filter((path) => /^(bundles|files)/.test(path))
  const leave = (ids: ReadonlyArray<string>, millis = 1000) => {
    const all = Effect.forEach(ids, (id) => cluster.catalog(id).handOver, { concurrency: "unbounded" })
    assert.strictEqual(cluster.run(all, millis)._tag, "Success")
  }
  const inspect = () => cluster.get(cluster.catalog("a").inspect)
  return { cluster, all: [...bundles, `files/${digest}`], bundles, site, full, join, untilReady, code, leave, inspect }
}

describe("repair", () => {
  it("fills a replacement before it is ready, live versions first", () => {
    const { all, bundles, cluster, code, join, untilReady } = setup()
    cluster.kill("c")
    untilReady(join("d", ["b", "d"]))
    assert.sameMembers(code("d"), all)
    assert.sameMembers(code("d").slice(0, 2), bundles.slice(-2))
    assert.isTrue(cluster.disks.get("d")?.has("records/f"))
  })

  it("fills a replacement that joins before the failure of its predecessor is detected", () => {
    const { all, cluster, code, join, untilReady } = setup()
    cluster.net.kill(cluster.node("c").ip)
    untilReady(join("d"), 10_000)
    assert.sameMembers(code("d"), all)
  })

  it("copies nothing to a worker until a node fails", () => {
    const { all, cluster, code, join } = setup()
    join("d")
    cluster.world.runFor(70_000)
    assert.isEmpty(code("d"))
    cluster.kill("c")
    cluster.tellGone(["a", "b", "d"], ["c"])
    cluster.world.runFor(3000)
    assert.sameMembers(code("d"), all)
  })

  it("restores files that were deleted from a running node", () => {
    const { all, cluster, code } = setup()
    for (const path of all) cluster.disks.get("b")?.delete(path)
    cluster.world.runFor(70_000)
    assert.sameMembers(code("b"), all)
  })

  it("reports a full disk, and keeps a new node unready until there is space", () => {
    const { all, cluster, code, full, inspect, join, untilReady } = setup()
    cluster.kill("c")
    full.add("d")
    const latest = join("d", ["b", "d"])
    cluster.world.runFor(60_000)
    assert.isFalse(latest()?.whole)
    assert.include(latest()?.delayedBy, "no space left")
    assert.deepInclude(cluster.get(cluster.catalog("b").redundancy), { target: 3, underReplicated: 5, unavailable: 0 })
    assert.match(inspect().problems.join(), /^d: .*no space left/)
    full.clear()
    untilReady(latest, 20_000)
    assert.sameMembers(code("d"), all)
    assert.deepInclude(inspect(), { underReplicated: 0, problems: [] })
  })

  it("lets a returning node with a full disk serve, and puts its missing copy on a worker", () => {
    const { cluster, code, full, inspect, join, untilReady } = setup()
    cluster.kill("c")
    cluster.tellMembers()
    const { bundle } = cluster.get(cluster.manifest("a", "f", "5"))
    full.add("c")
    untilReady(join("c"))
    untilReady(join("d"))
    assert.deepStrictEqual(code("d"), [`bundles/${bundle}`])
    assert.strictEqual(inspect().underReplicated, 0)
  })

  it("reports a bundle that no node has, without delaying readiness or a leave", () => {
    const { all: [lost = "", ...rest], cluster, code, inspect, join, leave, untilReady } = setup()
    for (const id of old) cluster.disks.get(id)?.delete(lost)
    assert.deepInclude(inspect(), { unavailable: 1, underReplicated: 0 })
    assert.match(inspect().examples.join(), /^f@\w{12}$/)
    untilReady(join("d"))
    leave(old)
    assert.sameMembers(code("d"), rest)
  })
})

describe("handover", () => {
  it("moves three copies to the nodes that stay when all holders leave at once", () => {
    const { all, code, join, leave, untilReady } = setup()
    for (const id of ["d", "e", "f", "g"]) untilReady(join(id))
    leave(old)
    for (const id of ["d", "e", "f"]) assert.sameMembers(code(id), all)
  })

  it("includes a version that was deployed during the leave", () => {
    const { cluster, code, full, join, leave, untilReady } = setup()
    untilReady(join("d"))
    leave(old)
    full.add("d")
    const { bundle } = cluster.get(cluster.manifest("a", "f", "5"))
    full.clear()
    leave(old)
    assert.include(code("d"), `bundles/${bundle}`)
  })

  it("copies nothing and ends at once when the whole cluster stops", () => {
    const { cluster, code, join, leave, untilReady } = setup()
    untilReady(join("d"))
    leave([...old, "d"], 100)
    assert.isEmpty(code("d"))
    assert.notMatch(cluster.logs.join(), /keep this node's data/)
  })

  it("skips a recipient whose disk is full, and logs an error when no other is left", () => {
    const { all, cluster, code, full, join, leave, untilReady } = setup()
    for (const id of ["d", "e"]) untilReady(join(id))
    full.add("d")
    leave(old)
    assert.sameMembers(code("e"), all)
    assert.notMatch(cluster.logs.join(), /keep this node's data/)
    leave(["e"])
    assert.match(cluster.logs.join("\n"), /Error .*keep this node's data.*d: .*no space left/)
  })

  it("waits for the only recipient during a short partition, but not during a long one", () => {
    for (const partitionMs of [8000, 60_000]) {
      const { all, cluster, code, join, leave, untilReady } = setup()
      untilReady(join("d"))
      cluster.net.partition(old.map((id) => cluster.node(id).ip), [cluster.node("d").ip])
      cluster.fork(Effect.delay(Effect.sync(() => cluster.net.heal()), partitionMs))
      leave(old, 20_000)
      assert.sameMembers(code("d"), partitionMs === 8000 ? all : [])
    }
  })
})
