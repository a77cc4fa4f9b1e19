import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as Manifest from "../../../src/contract/Manifest.ts"
import type * as Link from "../../../src/contract/protocol/Link.ts"
import * as Uplinks from "../../../src/library/cluster/state/Uplinks.ts"
import * as Store from "../../../src/library/cluster/Store.ts"
import * as CatalogFeed from "../../../src/platform/catalog/CatalogFeed.ts"
import * as CatalogState from "../../../src/platform/catalog/CatalogState.ts"
import * as Conflicts from "../../../src/platform/catalog/Conflicts.ts"
import * as FunctionIndex from "../../../src/runtime/gateway/dispatch/FunctionIndex.ts"
import { CatalogCluster, reignOf } from "./CatalogCluster.ts"

const three = ["a", "b", "c"]
const five = ["a", "b", "c", "d", "e"]

const started = (ids: ReadonlyArray<string>, seed = 1) => {
  const cluster = new CatalogCluster({ seed, ids })
  cluster.world.runFor(100)
  cluster.reign(1, ids[0] ?? "", { replicas: ids.slice(1, 2) })
  cluster.world.runFor(500)
  return cluster
}

const ips = (ids: ReadonlyArray<string>) => ids.map((id) => `10.0.0.${id.charCodeAt(0)}`)

const full = (files: Map<string, Uint8Array>): Store.Store["Service"] => ({
  ...Store.makeMemory(files),
  replace: (path) => new Store.StoreError({ operation: "replace", path, reason: "Full", detail: "no space left" })
})

/** Builds a record as if it came from a peer. */
const recordOf = (n: number): CatalogState.FunctionRecord => {
  const digest = n.toString(16).padStart(64, "0")
  const name = Manifest.FunctionName.make(`fn-${n}`)
  return CatalogState.deployment({
    manifest: { name, version: digest, bundle: digest, size: 1, limits: Manifest.defaults, env: {}, createdAt: 0 },
    alias: Manifest.live,
    stamp: { epoch: 1, sequence: n, master: "x" },
    at: 0,
    over: undefined
  })
}

describe("a deploy", () => {
  it("through any node is on three disks and visible everywhere when acknowledged", () => {
    const cluster = started(five)
    for (const [i, at] of five.entries()) {
      const version = cluster.get(cluster.deploy(at, `fn-${i}`, `export default () => ${i}`))
      assert.isAtLeast(cluster.holders(`fn-${i}`).length, 3)
      cluster.world.runFor(50)
      for (const id of five) assert.strictEqual(cluster.live(id, `fn-${i}`), version)
    }
  })

  it("works with one or two nodes", () => {
    for (const ids of [["a"], ["a", "b"]]) {
      const cluster = started(ids)
      const version = cluster.get(cluster.deploy("a", "hello", "1"))
      assert.deepStrictEqual(cluster.holders("hello"), ids)
      assert.strictEqual(cluster.live("a", "hello"), version)
    }
  })

  it("produces the same version for the same input, and a new one when a limit changes", () => {
    const cluster = started(three)
    const first = cluster.get(cluster.deploy("b", "hello", "1"))
    const second = cluster.get(cluster.deploy("c", "hello", "2"))
    assert.strictEqual(cluster.get(cluster.deploy("a", "hello", "1")), first)
    assert.notStrictEqual(first, second)
    const limited = cluster.get(
      cluster.catalog("a").deploy({ name: "hello", bundle: new TextEncoder().encode("1"), limits: { instances: 1 } })
    )
    assert.notStrictEqual(limited.version, first)
    assert.strictEqual(limited.limits.instances, 1)
  })

  it("rejects invalid input, naming the field and its limit", () => {
    const cluster = started(three)
    const bundle = new TextEncoder().encode("1")
    const refused = (deployment: Parameters<ReturnType<typeof cluster.catalog>["deploy"]>[0]) => {
      const error = cluster.error(cluster.catalog("b").deploy(deployment))
      return error._tag === "Invalid" ? error.detail : error._tag
    }
    assert.include(refused({ name: "No Name", bundle }), "name")
    assert.include(refused({ name: "hello", bundle, limits: { memoryMb: 1 } }), "from 16 to 16384")
    assert.include(refused({ name: "hello", bundle, env: { "1": "" } }), "env")
    assert.include(refused({ name: "hello", bundle: new Uint8Array(0) }), "(got 0)")
    assert.include(refused({ name: "hello", bundle, alias: "Live!" }), "alias")
    for (const id of three) assert.isUndefined(cluster.live(id, "hello"))
  })

  it("fails within 2 s when too few nodes can be reached, and never appears", () => {
    const cluster = started(three)
    const before = cluster.get(cluster.deploy("a", "hello", "1"))
    cluster.world.runFor(100)
    cluster.net.partition(ips(["a", "b"]), ips(["c"]))
    const from = cluster.world.now
    const error = cluster.error(cluster.deploy("a", "hello", "2"))
    assert.strictEqual(error._tag, "NotDurable")
    assert.isAtMost(cluster.world.now - from, 2100)
    if (error._tag === "NotDurable") assert.deepStrictEqual([error.copies, error.needed], [2, 3])
    for (const id of three) assert.strictEqual(cluster.live(id, "hello"), before)
    cluster.net.heal()
    cluster.world.runFor(10_000)
    cluster.reign(2, "b")
    cluster.world.runFor(10_000)
    for (const id of three) assert.strictEqual(cluster.live(id, "hello"), before)
    const again = cluster.get(cluster.deploy("c", "hello", "2"))
    cluster.world.runFor(100)
    for (const id of three) assert.strictEqual(cluster.live(id, "hello"), again)
  })

  it("does not wait for hung nodes when others respond", () => {
    const cluster = started(["a", "b", "c", "d", "e", "f"])
    for (const id of ["b", "c", "d"]) cluster.net.vanish(`10.0.0.${id.charCodeAt(0)}`)
    const from = cluster.world.now
    cluster.get(cluster.deploy("a", "hello", "1"))
    assert.isAtMost(cluster.world.now - from, 1000)
  })

  it("is retried on the new master when peers follow a higher reign", () => {
    const cluster = started(five)
    cluster.reign(2, "b", { to: ["b", "c", "d", "e"], replicas: ["c"] })
    const version = cluster.get(cluster.deploy("a", "hello", "1"))
    cluster.world.runFor(100)
    for (const id of five) assert.strictEqual(cluster.live(id, "hello"), version)
    const record = Option.getOrThrow(cluster.get(cluster.catalog("c").describe("hello")))
    assert.deepStrictEqual(CatalogState.current(record, "live")?.stamp.master, "b")
    assert.strictEqual(CatalogState.current(record, "live")?.stamp.epoch, 2)
  })

  it("is retried when its master is deposed before committing", () => {
    const cluster = started(["a", "b"])
    const fiber = cluster.fork(cluster.deploy("a", "hello", "1"))
    cluster.stepUntilPrepared(["b"])
    cluster.reign(2, "b")
    const exit = cluster.world.join(fiber, 5000)
    assert.isTrue(exit !== undefined && Exit.isSuccess(exit))
    cluster.world.runFor(3000)
    for (const id of ["a", "b"]) {
      const record = Option.getOrThrow(cluster.get(cluster.catalog(id).describe("hello")))
      assert.strictEqual(CatalogState.current(record, "live")?.stamp.epoch, 2)
    }
  })

  it("fails with the last known reign when there is no master", () => {
    const cluster = started(three)
    cluster.kill("a")
    const error = cluster.error(cluster.deploy("b", "hello", "1"))
    assert.strictEqual(error._tag, "NoMaster")
  })

  it("that was left prepared is committed by the next master", () => {
    const cluster = started(three)
    cluster.fork(Effect.ignore(cluster.deploy("a", "hello", "1")))
    const holder = cluster.stepUntilPrepared(["b", "c"])
    cluster.kill("a")
    const successor = holder === "b" ? "c" : "b"
    assert.isUndefined(cluster.live(holder, "hello"))
    cluster.tellMembers()
    cluster.reign(2, successor, { replicas: [holder] })
    cluster.world.runFor(3000)
    const live = cluster.live(successor, "hello")
    assert.isDefined(live)
    assert.strictEqual(cluster.live(holder, "hello"), live)
    const manifest = cluster.get(cluster.catalog(successor).resolve("hello", "live"))
    assert.isDefined(cluster.get(cluster.catalog(successor).bundlePath(manifest.bundle)))
    assert.notInclude([...(cluster.disks.get(holder)?.keys() ?? [])].join(), "prepared/")
  })
})

describe("a new master", () => {
  it("catches up before its first write", () => {
    const cluster = started(three)
    cluster.net.partition(ips(["a", "b"]), ips(["c"]))
    cluster.tellGone(["a", "b"], ["c"])
    cluster.get(cluster.deploy("b", "hello", "1"))
    cluster.kill("a")
    cluster.net.heal()
    cluster.tellMembers()
    assert.isUndefined(cluster.live("c", "hello"))
    cluster.reign(2, "c")
    assert.isTrue(Exit.isSuccess(cluster.run(cluster.catalog("c").remove("hello"))))
    cluster.world.runFor(100)
    assert.isUndefined(cluster.live("b", "hello"))
  })

  it("also syncs with peers that have not accepted its reign yet", () => {
    const cluster = started(three)
    cluster.net.partition(ips(["a", "b"]), ips(["c"]))
    cluster.tellGone(["a", "b"], ["c"])
    cluster.get(cluster.deploy("b", "hello", "1"))
    cluster.net.heal()
    cluster.tellMembers()
    const reign = cluster.reign(2, "c", { to: ["c"] })
    const { heard } = cluster.partsOf("c").sync
    for (const id of ["a", "b"]) cluster.fork(heard(reignOf(1, cluster.node(id)), reign, { _tag: "Answers" }))
    assert.isTrue(Exit.isSuccess(cluster.run(cluster.catalog("c").remove("hello"))))
  })
})

describe("a restart", () => {
  it("of all nodes after kill -9 restores everything from disk", () => {
    const cluster = started(five)
    const versions = new Map(
      ["one", "two"].map((name) => [name, cluster.get(cluster.deploy("d", name, `export default "${name}"`))])
    )
    for (const id of five) cluster.kill(id)
    for (const id of five) cluster.start(id)
    cluster.tellMembers()
    cluster.world.runFor(100)
    assert.deepStrictEqual(cluster.node("a").observed, [1])
    cluster.reign(2, "e")
    cluster.world.runFor(3000)
    for (const id of five) {
      for (const [name, version] of versions) {
        const manifest = cluster.get(cluster.catalog(id).resolve(name, undefined))
        assert.strictEqual(manifest.version, version)
        assert.include(cluster.get(cluster.catalog(id).bundlePath(manifest.bundle)), manifest.bundle)
      }
    }
    cluster.get(cluster.deploy("a", "three", "3"))
  })

  it("logs corrupt files, sets them aside and refetches them", () => {
    const cluster = started(three)
    const version = cluster.get(cluster.deploy("a", "hello", "export default 1"))
    cluster.world.runFor(100)
    cluster.kill("b")
    const disk = cluster.disks.get("b") ?? new Map<string, Uint8Array>()
    const bundle = [...disk.keys()].find((path) => path.startsWith("bundles/")) ?? ""
    disk.set("records/hello", (disk.get("records/hello") ?? new Uint8Array(0)).slice(0, -3))
    disk.set(bundle, new TextEncoder().encode("export default 2"))
    cluster.start("b")
    cluster.tellMembers()
    cluster.world.runFor(100)
    assert.isUndefined(cluster.live("b", "hello"))
    const aside = cluster.logs.filter((line) => line.includes("set aside"))
    assert.lengthOf(aside, 2)
    assert.include(aside.join(), "records/hello")
    assert.include(aside.join(), bundle)
    assert.lengthOf([...disk.keys()].filter((path) => path.startsWith("aside/")), 2)
    cluster.reign(1, "a", { replicas: ["b"] })
    cluster.world.runFor(5000)
    assert.strictEqual(cluster.live("b", "hello"), version)
    assert.strictEqual(new TextDecoder().decode(disk.get(bundle)), "export default 1")
  })
})

describe("a full disk", () => {
  it("does not prevent a node from starting and setting corrupt files aside", () => {
    const cluster = started(three)
    const { bundle, version } = cluster.get(cluster.manifest("a", "hello", "1"))
    cluster.world.runFor(1000)
    cluster.kill("b")
    const disk = cluster.disks.get("b") ?? new Map<string, Uint8Array>()
    for (const path of ["records/hello", `bundles/${bundle}`]) disk.set(path, new Uint8Array(3))
    cluster.start("b", full)
    cluster.tellMembers()
    cluster.world.runFor(100)
    assert.lengthOf([...disk.keys()].filter((path) => path.startsWith("aside/")), 2)
    cluster.reign(1, "a")
    cluster.world.runFor(5000)
    assert.strictEqual(cluster.live("b", "hello"), version)
  })
})

describe("a disk that cannot read a bundle", () => {
  it("is logged once, and the node starts and refetches the bundle", () => {
    const cluster = started(three)
    const { bundle } = cluster.get(cluster.manifest("a", "hello", "1"))
    cluster.world.runFor(1000)
    cluster.kill("b")
    const path = `bundles/${bundle}`
    let broken = true
    cluster.start("b", (files) => {
      const store = Store.makeMemory(files)
      const error = new Store.StoreError({ operation: "read", path, reason: "Unknown", detail: "input/output error" })
      return {
        ...store,
        read: (one) => broken && one === path ? error : store.read(one),
        replace: (one, bytes) => {
          if (one === path) broken = false
          return store.replace(one, bytes)
        }
      }
    })
    cluster.tellMembers()
    cluster.world.runFor(100)
    assert.lengthOf(cluster.logs.filter((line) => line.includes("input/output error")), 1)
    cluster.get(cluster.catalog("b").bundlePath(bundle))
    assert.isFalse(broken)
  })
})

describe("records and bundles", () => {
  it("reach partitioned and newly joined nodes within 5 s", () => {
    const cluster = started(five)
    cluster.net.partition(ips(["a", "b", "c", "d"]), ips(["e"]))
    const version = cluster.get(cluster.deploy("a", "hello", "1"))
    cluster.world.runFor(1000)
    assert.isUndefined(cluster.live("e", "hello"))
    cluster.net.heal()
    cluster.disks.set("f", new Map())
    cluster.start("f")
    cluster.tellMembers()
    cluster.world.runFor(5000)
    assert.strictEqual(cluster.live("e", "hello"), version)
    assert.strictEqual(cluster.live("f", "hello"), version)
    const { bundle } = cluster.get(cluster.catalog("f").resolve("hello", `@${version.slice(0, 8)}`))
    assert.isUndefined(cluster.disks.get("f")?.get(`bundles/${bundle}`))
    assert.strictEqual(cluster.get(cluster.catalog("f").bundlePath(bundle)), `memory:bundles/${bundle}`)
    assert.deepStrictEqual(cluster.disks.get("f")?.get(`bundles/${bundle}`), new TextEncoder().encode("1"))
  })

  it("reach a node after a long stall on open connections", () => {
    const cluster = started(three)
    cluster.get(cluster.deploy("a", "one", "1"))
    cluster.net.partition(ips(["a", "b"]), ips(["c"]))
    cluster.world.runFor(30_000)
    cluster.net.heal()
    cluster.world.runFor(3000)
    const version = cluster.get(cluster.deploy("a", "two", "2"))
    assert.strictEqual(cluster.live("c", "two"), version)
    assert.strictEqual(cluster.get(cluster.catalog("c").resolve("two", undefined)).version, version)
  })

  it("are repaired after a failed start if they were corrupted or deleted", () => {
    const cluster = started(three)
    const { bundle } = cluster.get(cluster.manifest("a", "hello", "1"))
    const path = `bundles/${bundle}`
    const disk = cluster.disks.get("b") ?? new Map<string, Uint8Array>()
    assert.isFalse(cluster.get(cluster.catalog("b").repairBundle(bundle)))
    for (const damage of [() => disk.set(path, new TextEncoder().encode("2")), () => disk.delete(path)]) {
      damage()
      cluster.logs.length = 0
      assert.isTrue(cluster.get(cluster.catalog("b").repairBundle(bundle)))
      assert.deepStrictEqual(disk.get(path), new TextEncoder().encode("1"))
      assert.include(cluster.logs.join("\n"), path)
    }
    const aside = [...disk].filter(([name]) => name.startsWith(`aside/bundles-${bundle}`))
    assert.deepStrictEqual(aside.map(([, bytes]) => new TextDecoder().decode(bytes)), ["2"])
  })

  it("are repaired when a peer's request reveals corruption", () => {
    const cluster = started(five)
    const { bundle } = cluster.get(cluster.manifest("a", "hello", "1"))
    cluster.world.runFor(61_000)
    const [uplink = ""] = Uplinks.own(cluster.viewOf("e"), 1)
    cluster.disks.get(uplink)?.set(`bundles/${bundle}`, new TextEncoder().encode("2"))
    cluster.get(cluster.catalog("e").bundlePath(bundle))
    assert.isTrue(cluster.logs.some((line) => line.includes("set aside") && line.includes(bundle)))
    cluster.world.runFor(3000)
    for (const id of [uplink, "e"]) {
      assert.deepStrictEqual(cluster.disks.get(id)?.get(`bundles/${bundle}`), new TextEncoder().encode("1"), id)
    }
  })

  it("are verified before a redeploy counts them as copies", () => {
    const cluster = started(three)
    const { bundle } = cluster.get(cluster.manifest("a", "hello", "1"))
    cluster.world.runFor(61_000)
    for (const id of three) cluster.disks.get(id)?.delete(`bundles/${bundle}`)
    cluster.get(cluster.manifest("c", "hello", "1"))
    assert.deepStrictEqual(cluster.holders("hello", bundle), three)
  })

  it("survive a redeploy that races with garbage collection", () => {
    const cluster = started(["a"])
    const removing: Array<string> = []
    cluster.kill("a")
    cluster.start("a", (files) => {
      const store = Store.makeMemory(files)
      return {
        ...store,
        remove: (path) => {
          if (path.startsWith("bundles/")) removing.push(path)
          return Effect.andThen(Effect.sleep(50), store.remove(path))
        }
      }
    })
    cluster.tellMembers()
    cluster.world.runFor(100)
    cluster.reign(2, "a")
    const { bundle } = cluster.get(cluster.manifest("a", "hello", "1"))
    cluster.get(cluster.catalog("a").remove("hello"))
    while (removing.length === 0) cluster.world.runFor(1)
    cluster.get(cluster.manifest("a", "hello", "1"))
    cluster.world.runFor(1000)
    assert.isTrue(cluster.disks.get("a")?.has(`bundles/${bundle}`))
  })

  it("of several megabytes arrive intact", () => {
    const cluster = started(three)
    const code = "x".repeat(3_000_000)
    cluster.get(cluster.deploy("c", "large", code))
    const { bundle } = cluster.get(cluster.catalog("b").resolve("large", undefined))
    for (const id of three) assert.strictEqual(cluster.disks.get(id)?.get(`bundles/${bundle}`)?.length, code.length)
  })

  it("are fetched from another peer when the first copy is corrupt", () => {
    const cluster = started(five)
    cluster.get(cluster.deploy("a", "hello", "1"))
    cluster.world.runFor(100)
    const { bundle } = cluster.get(cluster.catalog("a").resolve("hello", undefined))
    const [uplink = ""] = Uplinks.own(cluster.viewOf("e"), 1)
    cluster.disks.get(uplink)?.set(`bundles/${bundle}`, new TextEncoder().encode("2"))
    cluster.get(cluster.catalog("e").bundlePath(bundle))
    assert.deepStrictEqual(cluster.disks.get("e")?.get(`bundles/${bundle}`), new TextEncoder().encode("1"))
    assert.isTrue(
      cluster.logs.some((line) => line.includes("a bundle received from a peer does not match its checksum"))
    )
  })

  it("that no node has produce an error listing the peers tried", () => {
    const cluster = started(three)
    const error = cluster.error(cluster.catalog("b").bundlePath("0".repeat(64)))
    assert.match(error.detail, /none of a, c has the bundle/)
    assert.strictEqual(cluster.error(cluster.catalog("b").bundlePath("../../x")).detail, "invalid SHA-256 digest")
  })

  it("are garbage collected after the grace period", () => {
    const cluster = started(["a"])
    cluster.get(cluster.deploy("a", "hello", "1"))
    const { bundle } = cluster.get(cluster.catalog("a").resolve("hello", undefined))
    cluster.get(cluster.catalog("a").remove("hello"))
    cluster.world.runFor(60_000)
    assert.isTrue(cluster.disks.get("a")?.has(`bundles/${bundle}`))
    cluster.world.runFor(15 * 60_000)
    assert.isFalse(cluster.disks.get("a")?.has(`bundles/${bundle}`))
  })
})

describe("a lookup", () => {
  it("queries peers before reporting that a function does not exist", () => {
    const cluster = started(five)
    const version = cluster.get(cluster.deploy("a", "hello", "1"))
    cluster.disks.set("f", new Map())
    cluster.start("f")
    cluster.tellMembers()
    cluster.world.runFor(20)
    assert.isUndefined(cluster.live("f", "hello"))
    assert.strictEqual(cluster.get(cluster.catalog("f").resolve("hello", undefined)).version, version)
    for (
      const [name, reference] of [
        ["nothing", undefined],
        ["hello", "canary"],
        ["hello", "@ffffff"],
        ["No", "!"]
      ] as const
    ) {
      const error = cluster.error(cluster.catalog("f").resolve(name, reference))
      assert.deepStrictEqual([error._tag, error.unavailable], ["NotFound", false])
    }
  })

  it("reports unavailable when no peer responds", () => {
    const cluster = started(three)
    cluster.net.partition(ips(["a", "b"]), ips(["c"]))
    assert.isTrue(cluster.error(cluster.catalog("c").resolve("nothing", undefined)).unavailable)
  })
})

describe("a removal", () => {
  it("survives a restart and the return of a node that missed it", () => {
    const cluster = started(five)
    cluster.get(cluster.deploy("a", "hello", "1"))
    cluster.world.runFor(100)
    cluster.kill("e")
    cluster.tellMembers()
    cluster.get(cluster.catalog("d").remove("hello"))
    cluster.world.runFor(100)
    for (const id of ["a", "b", "c", "d"]) cluster.kill(id)
    for (const id of five) cluster.start(id)
    cluster.tellMembers()
    cluster.world.runFor(100)
    assert.isDefined(cluster.live("e", "hello"))
    cluster.reign(2, "e")
    cluster.world.runFor(5000)
    for (const id of five) assert.isUndefined(cluster.live(id, "hello"))
    const error = cluster.error(cluster.catalog("b").remove("hello"))
    assert.strictEqual(error._tag, "NotFound")
    const again = cluster.get(cluster.deploy("b", "hello", "1"))
    cluster.world.runFor(100)
    for (const id of five) assert.strictEqual(cluster.live(id, "hello"), again)
  })
})

describe("two masters in a partition", () => {
  it("both accept deploys, then converge on one and keep the other in the history", () => {
    const cluster = started(["a", "b", "c", "d"])
    cluster.get(cluster.deploy("a", "hello", "0"))
    cluster.get(cluster.deploy("a", "left", "0"))
    cluster.net.partition(ips(["a", "b"]), ips(["c", "d"]))
    cluster.tellGone(["a", "b"], ["c", "d"])
    cluster.tellGone(["c", "d"], ["a", "b"])
    cluster.reign(2, "c", { to: ["c", "d"] })
    cluster.world.runFor(3000)
    const lost = cluster.get(cluster.deploy("b", "hello", "1"))
    const won = cluster.get(cluster.deploy("d", "hello", "2"))
    const left = cluster.get(cluster.deploy("a", "left", "1"))
    cluster.net.heal()
    cluster.tellMembers()
    cluster.reign(3, "c")
    cluster.world.runFor(10_000)
    for (const id of ["a", "b", "c", "d"]) {
      assert.strictEqual(cluster.live(id, "hello"), won)
      assert.strictEqual(cluster.live(id, "left"), left)
      const record = Option.getOrThrow(cluster.get(cluster.catalog(id).describe("hello")))
      const pairs = Conflicts.of(record)
      assert.deepStrictEqual(pairs.map(({ lost, serving }) => [serving, lost]), [[won, lost]])
      assert.isTrue(Option.isSome(CatalogState.resolve(record, { _tag: "Version", prefix: lost })))
    }
  })
})

describe("changes", () => {
  /** Subscribes to a node's feed and tracks the resulting state. */
  const follow = (cluster: CatalogCluster, id: string) => {
    const told: Array<Link.Functions> = []
    const known = FunctionIndex.make()
    const fiber = cluster.fork(
      cluster.catalog(id).changes.pipe(
        Stream.runForEach((change) =>
          Effect.sync(() => {
            told.push(change)
            FunctionIndex.update(known, change)
          })
        )
      )
    )
    return { told, fiber, names: () => [...known.entries.keys()].sort().join() }
  }

  it("start with a snapshot, followed by updates only", () => {
    const cluster = started(three)
    cluster.get(cluster.deploy("a", "zero", "0"))
    const { fiber, names, told } = follow(cluster, "c")
    cluster.world.runFor(10)
    assert.deepStrictEqual(names(), "zero")
    cluster.get(cluster.deploy("a", "one", "1"))
    cluster.get(cluster.deploy("a", "two", "2"))
    cluster.world.runFor(100)
    cluster.get(cluster.catalog("a").remove("one"))
    cluster.world.runFor(100)
    assert.strictEqual(names(), "two,zero")
    const parts = told.map(({ functions, removed }) => [...functions.map(({ name }) => name), ...removed])
    assert.deepStrictEqual(parts, [["zero"], ["one"], ["two"], ["one"]])
    assert.isTrue(told.every(({ whole }) => whole))
    assert.isTrue(Exit.isSuccess(cluster.run(Fiber.interrupt(fiber))))
  })

  it("deliver the snapshot in batches, including concurrent updates", () => {
    const cluster = started(["a"])
    const { recordStore } = cluster.partsOf("a")
    const learn = (n: number) => recordStore.learn(recordOf(n))
    const count = 3 * CatalogFeed.batchSize
    cluster.get(Effect.forEach(Array.from({ length: count }, (_, n) => n), learn, { discard: true }))
    const { names, told } = follow(cluster, "a")
    cluster.fork(learn(count))
    cluster.world.runFor(100)
    assert.lengthOf(names().split(","), count + 1)
    assert.isTrue(told.every(({ functions }) => functions.length <= CatalogFeed.batchSize))
    assert.strictEqual(told.findIndex(({ whole }) => whole), told.length - 1)
  })
})

describe("a simulation", () => {
  it("is deterministic for a given seed", () => {
    const trace = (seed: number) => {
      const cluster = started(five, seed)
      cluster.get(cluster.deploy("d", "hello", "1"))
      cluster.world.runFor(10_000)
      return [cluster.world.events, cluster.net.counters.bytes]
    }
    assert.deepStrictEqual(trace(5), trace(5))
    assert.notDeepEqual(trace(5), trace(6))
  })
})
