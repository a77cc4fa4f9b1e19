import { assert, describe, it } from "@effect/vitest"
import * as Exit from "effect/Exit"
import * as CatalogState from "../../../src/platform/catalog/CatalogState.ts"
import { CatalogCluster } from "./CatalogCluster.ts"

const started = (ids = ["a", "b", "c"]) => {
  const cluster = new CatalogCluster({ seed: 1, ids })
  cluster.world.runFor(100)
  cluster.reign(1, "a", { replicas: ["b"] })
  cluster.world.runFor(500)
  return cluster
}

describe("a write", () => {
  it("waits until the master's epoch has caught up with the catalog", () => {
    const cluster = started()
    const before = cluster.get(cluster.deploy("a", "hello", "1"))
    const record = cluster.partsOf("a").recordStore.get("hello")
    const manifest = record === undefined ? undefined : CatalogState.manifestOf(record, before)
    if (manifest === undefined) throw new Error("it was deployed")
    const stamp = { epoch: 7, sequence: 1, master: "z" }
    const foreign = CatalogState.deployment({ manifest, alias: "live", stamp, at: 1, over: undefined })
    cluster.get(cluster.partsOf("a").recordStore.learn(foreign))
    const deploying = cluster.fork(cluster.deploy("b", "hello", "2"))
    const removing = cluster.fork(cluster.catalog("c").remove("hello"))
    cluster.world.runFor(1000)
    assert.isUndefined(deploying.pollUnsafe())
    assert.isUndefined(removing.pollUnsafe())
    assert.include(cluster.node("a").observed, 7)
    removing.interruptUnsafe()
    cluster.reign(8, "a")
    const version = cluster.world.join(deploying)
    assert.deepStrictEqual(version, Exit.succeed(cluster.live("a", "hello") ?? ""))
    assert.notStrictEqual(cluster.live("a", "hello"), before)
  })

  it("keeps the writer busy until the caller has its response", () => {
    const cluster = started()
    const { recordStore, writer } = cluster.partsOf("a")
    cluster.get(cluster.deploy("a", "hello", "1"))
    const draft = recordStore.get("hello")?.versions[0]?.manifest
    if (draft === undefined) throw new Error("it was deployed")
    assert.isTrue(Exit.isSuccess(cluster.run(writer.idle)))
    const deploying = cluster.fork(writer.deploy({ draft, alias: "next", holder: "a" }))
    const idle = cluster.fork(writer.idle)
    let steps = 0
    while (deploying.pollUnsafe() === undefined && steps < 10_000) {
      assert.isUndefined(idle.pollUnsafe())
      cluster.world.runFor(0.1)
      steps++
    }
    assert.isAbove(steps, 1)
    assert.strictEqual(cluster.world.join(deploying)?._tag, "Success")
    assert.isDefined(idle.pollUnsafe())
  })

  it("cannot be masked by an out-of-range stamp", () => {
    const cluster = started()
    const before = cluster.get(cluster.deploy("a", "hello", "1"))
    const name = cluster.partsOf("a").recordStore.get("hello")?.name
    if (name === undefined) throw new Error("it was deployed")
    for (const epoch of [2 ** 48, 2 ** 48 - 1, 1.5, -1]) {
      const removal = CatalogState.removal(name, { epoch, sequence: 1, master: "z" })
      assert.isFalse(cluster.get(cluster.partsOf("a").recordStore.learn(removal)))
      assert.isFalse(cluster.get(cluster.partsOf("a").recordStore.prepare(removal)))
    }
    assert.strictEqual(cluster.live("a", "hello"), before)
    const version = cluster.get(cluster.deploy("a", "hello", "2"))
    assert.strictEqual(cluster.live("a", "hello"), version)
  })

  it("is dropped if another node was master while it was queued", () => {
    const others = ["b", "c", "d"]
    const cluster = started(["a", ...others])
    const { recordStore, writer } = cluster.partsOf("a")
    cluster.get(cluster.deploy("a", "hello", "1"))
    const draft = recordStore.get("hello")?.versions[0]?.manifest
    if (draft === undefined) throw new Error("it was deployed")
    cluster.net.partition([cluster.node("a").ip], others.map((id) => cluster.node(id).ip))
    cluster.fork(cluster.deploy("a", "other", "1")) // Replication stalls, so the next write is queued.
    cluster.world.runFor(50)
    const late = cluster.fork(writer.deploy({ draft, alias: "live", holder: "a" }))
    cluster.world.runFor(50)
    cluster.reign(2, "b")
    const second = cluster.get(cluster.deploy("b", "hello", "2"))
    cluster.net.heal()
    cluster.reign(3, "a")
    assert.strictEqual(cluster.world.join(late, 10_000)?._tag, "Failure")
    cluster.world.runFor(3000)
    assert.strictEqual(cluster.live("a", "hello"), second)
  })

  it("is redirected immediately when all peers follow a new master", () => {
    const others = ["b", "c", "d", "e", "f", "g", "h"]
    const cluster = started(["a", ...others])
    cluster.get(cluster.deploy("a", "hello", "1"))
    cluster.reign(2, "b", { to: others })
    const from = cluster.world.now
    const version = cluster.get(cluster.deploy("a", "hello", "2"))
    assert.isBelow(cluster.world.now - from, 200)
    assert.strictEqual(cluster.live("b", "hello"), version)
  })

  it("is rejected if it was sent to an earlier reign of the same master", () => {
    const cluster = started()
    const name = "hello"
    cluster.get(cluster.deploy("b", name, "1"))
    const draft = cluster.partsOf("a").recordStore.get(name)?.versions[0]?.manifest
    if (draft === undefined) throw new Error("it was deployed")
    const ask = (epoch: number) =>
      cluster.partsOf("b").peers.call(
        { id: "a", within: "1 second" },
        (client) => client.CatalogDeploy({ draft, alias: "live", holder: "b", epoch })
      )
    cluster.reign(2, "b")
    cluster.get(cluster.catalog("b").remove(name))
    cluster.reign(3, "a")
    cluster.world.runFor(500)
    assert.strictEqual(cluster.error(ask(1))._tag, "NotMaster")
    assert.isUndefined(cluster.live("a", name))
    cluster.get(ask(3))
    assert.isDefined(cluster.live("a", name))
  })

  it("that was prepared is resolved by its master or a successor, even in the same epoch", () => {
    const cluster = started()
    cluster.get(cluster.deploy("a", "hello", "1"))
    const { recordStore } = cluster.partsOf("c")
    const manifest = recordStore.get("hello")?.versions[0]?.manifest
    if (manifest === undefined) throw new Error("it was deployed")
    const prepare = (alias: string, master: string) => {
      const stamp = { epoch: 1, sequence: 50, master }
      cluster.get(recordStore.prepare(CatalogState.deployment({ manifest, alias, stamp, at: 1, over: undefined })))
      cluster.world.runFor(5000)
      return Object.keys(cluster.partsOf("b").recordStore.get("hello")?.aliases ?? {})
    }
    assert.deepStrictEqual(prepare("begun", "a"), ["live"])
    assert.lengthOf(recordStore.pending, 1)
    assert.sameMembers(prepare("left", "z"), ["live", "left"])
    assert.lengthOf(recordStore.pending, 1)
  })
})
