/** Catalog behavior when some disks are full. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Store from "../../../src/library/cluster/Store.ts"
import * as Durability from "../../../src/platform/catalog/Durability.ts"
import { CatalogCluster } from "./CatalogCluster.ts"

const four = ["a", "b", "c", "d"]

/** Starts a cluster with master `a`, in which some disks reject writes until `free` is called. */
const started = (full: ReadonlyArray<string>, refused: (path: string) => boolean = () => true) => {
  const cluster = new CatalogCluster({ seed: 1, ids: four })
  cluster.world.runFor(100)
  let isFull = true
  const small = (files: Map<string, Uint8Array>): Store.Store["Service"] => {
    const store = Store.makeMemory(files)
    return {
      ...store,
      replace: (path, bytes) =>
        isFull && refused(path)
          ? new Store.StoreError({ operation: "replace", path, reason: "Full", detail: "no space left; free some" })
          : store.replace(path, bytes)
    }
  }
  for (const id of full) {
    cluster.kill(id)
    cluster.start(id, small, false, Store.makeMemory(new Map()))
  }
  cluster.tellMembers()
  cluster.world.runFor(100)
  cluster.reign(1, "a", { replicas: ["b"] })
  cluster.world.runFor(500)
  const free = () => {
    isFull = false
  }
  return { cluster, free }
}

describe("a master whose disk is full", () => {
  it("hands over to a node with free space and logs why", () => {
    for (const at of four) {
      const { cluster } = started(["a"])
      const version = cluster.get(cluster.deploy(at, "hello", "1"))
      assert.notStrictEqual(cluster.viewOf("a").reign?.id, "a", `asked at ${at}`)
      assert.deepStrictEqual([...cluster.holders("hello")].sort(), ["b", "c", "d"])
      cluster.world.runFor(3000)
      for (const id of four) assert.strictEqual(cluster.live(id, "hello"), version)
      const line = cluster.logs.find((line) => line.includes("handing over"))
      assert.match(line ?? "", /^WARN .*"cause":"[^"]*a: [^"]*no space left; free some/i)
      assert.strictEqual(Exit.isSuccess(cluster.run(cluster.catalog(at).remove("hello"))), true)
    }
  })

  it("also hands over for a removal, or when only the record write fails", () => {
    const { cluster } = started(["a"], (path) => !path.startsWith("bundles/"))
    cluster.reign(2, "b")
    cluster.get(cluster.deploy("b", "hello", "1"))
    cluster.reign(3, "a")
    cluster.world.runFor(500)
    assert.isTrue(Exit.isSuccess(cluster.run(cluster.catalog("c").remove("hello"))))
    assert.notStrictEqual(cluster.viewOf("a").reign?.id, "a")
    cluster.world.runFor(3000)
    for (const id of four) assert.isUndefined(cluster.live(id, "hello"))
  })

  it("retries an aborted handover", () => {
    const { cluster } = started(["a"])
    cluster.abortedHandovers = 2
    const version = cluster.get(cluster.deploy("c", "hello", "1"))
    assert.notStrictEqual(cluster.viewOf("a").reign?.id, "a")
    assert.strictEqual(cluster.live("c", "hello"), version)
  })

  it("reports why the handover failed if every attempt is aborted", () => {
    const { cluster } = started(["a"])
    cluster.abortedHandovers = Infinity
    const error = cluster.error(cluster.deploy("c", "hello", "1"))
    if (error._tag !== "NotDurable") throw new Error(error._tag)
    assert.match(error.message, /no space left.*; the handover to \w failed: the process was paused$/)
  })

  it("stays master when all disks are full, and reports each node's error", () => {
    const { cluster, free } = started(four)
    const error = cluster.error(cluster.deploy("c", "hello", "1"))
    if (error._tag !== "NotDurable") throw new Error(error._tag)
    for (const id of four) assert.include(error.message, `${id}: `)
    assert.include(error.message, "no space left; free some")
    assert.strictEqual(cluster.viewOf("c").reign?.id, "a")
    free()
    cluster.world.runFor(1000)
    const version = cluster.get(cluster.deploy("c", "hello", "1"))
    assert.strictEqual(cluster.live("c", "hello"), version)
  })
})

describe("writes while disks are full", () => {
  const deploy = (cluster: CatalogCluster, at: string, code: string) => {
    const shortfalls: Array<string> = []
    const { version } = cluster.get(Effect.provideService(
      cluster.catalog(at).deploy({ name: "hello", bundle: new TextEncoder().encode(code) }),
      Durability.OnShortfall,
      ({ copies, target }) => shortfalls.push(`${copies}/${target}`)
    ))
    cluster.world.runFor(3000)
    for (const id of four) assert.strictEqual(cluster.live(id, "hello"), version)
    return shortfalls
  }

  it.each([
    [["b"], []],
    [["b", "d"], ["2/3"]],
    [["b", "c", "d"], ["1/3"]],
    [["a", "b", "d"], ["1/3"]]
  ])("succeed without %j, and report %j", (full, expected) => {
    for (const at of four) {
      const { cluster, free } = started(full)
      assert.deepStrictEqual(deploy(cluster, at, "1"), expected)
      assert.sameMembers([...cluster.holders("hello")], four.filter((id) => !full.includes(id)))
      free()
      assert.deepStrictEqual(deploy(cluster, at, "2"), [])
    }
  })

  it("still fail if a copy is missing because a node does not respond", () => {
    const { cluster } = started(["b"])
    cluster.net.vanish(`10.0.0.${"c".charCodeAt(0)}`)
    assert.strictEqual(cluster.error(cluster.deploy("a", "hello", "1"))._tag, "NotDurable")
  })
})

describe("a node whose disk is full", () => {
  it("retries failed writes once there is space, even if its clock moved backward", () => {
    const { cluster, free } = started(["d"])
    const { bundle } = cluster.get(cluster.manifest("a", "hello", "1"))
    cluster.get(cluster.catalog("d").bundlePath(bundle))
    cluster.world.runFor(20_000)
    Object.assign(cluster.world, { epoch: cluster.world.epoch - 86_400_000 })
    free()
    cluster.world.runFor(20_000)
    assert.isTrue(cluster.disks.get("d")?.has(`bundles/${bundle}`))
  })

  it("can still run code, but counts as a copy only once the code is on disk", () => {
    const { cluster, free } = started(["d"])
    const { bundle } = cluster.get(cluster.manifest("a", "hello", "1"))
    cluster.get(cluster.catalog("d").bundlePath(bundle))
    assert.notInclude(cluster.holders("hello"), "d")
    assert.isFalse(cluster.disks.get("d")?.has(`bundles/${bundle}`))
    free()
    cluster.world.runFor(20_000)
    assert.isTrue(cluster.disks.get("d")?.has(`bundles/${bundle}`))
  })
})
