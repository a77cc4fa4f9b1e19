import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Manifest from "../../../src/contract/Manifest.ts"
import * as Store from "../../../src/library/cluster/Store.ts"
import * as CatalogState from "../../../src/platform/catalog/CatalogState.ts"
import * as Kind from "../../../src/platform/catalog/Kind.ts"
import { RecordStore } from "../../../src/platform/catalog/RecordStore.ts"
import { CatalogCluster } from "./CatalogCluster.ts"

const Counted = Schema.Struct({ count: Schema.Finite, by: Schema.String })
type Counted = typeof Counted.Type
/** The higher count wins, regardless of write order. */
const counter = Kind.make({
  name: "counter",
  schema: Counted,
  merge: (a: Counted, b: Counted) => a.count >= b.count ? a : b,
  isOver: ({ count }) => count >= 100
})
const plain = Kind.make({ name: "plain", schema: Schema.Struct({ text: Schema.String }) })
const name = Manifest.FunctionName.make("hello")
const canaries = { nodes: ["e"], release: "2.0.0", stage: "2.0.0/1/0", isPromoted: false }

const five = ["a", "b", "c", "d", "e"]
const started = () => {
  const cluster = new CatalogCluster({ seed: 1, ids: five, kinds: [counter, plain] })
  cluster.world.runFor(100)
  cluster.reign(1, "a", { replicas: ["b"] })
  cluster.world.runFor(500)
  const add = (at: string, count: number) =>
    cluster.catalog(at).update(
      counter,
      name,
      (before) => Result.succeed({ count: (before?.count ?? 0) + count, by: at })
    )
  const read = (at: string) => Option.getOrUndefined(cluster.get(cluster.catalog(at).value(counter, name)))?.count
  return { cluster, add, read }
}
const disksWith = (cluster: CatalogCluster, path: RegExp): number =>
  [...cluster.disks.values()].filter((files) => [...files.keys()].some((file) => path.test(file))).length

describe("a catalog value", () => {
  it("is replicated independently of the function with the same name", () => {
    const { add, cluster, read } = started()
    const version = cluster.get(cluster.deploy("a", "hello", "1"))
    assert.deepStrictEqual(cluster.get(add("d", 3)), { count: 3, by: "d" })
    assert.isAtLeast(disksWith(cluster, /^values(-prepared)?\//), 3)
    cluster.world.runFor(300)
    for (const id of five) {
      assert.strictEqual(read(id), 3)
      assert.strictEqual(cluster.live(id, "hello"), version)
      assert.strictEqual(cluster.get(cluster.catalog(id).count), 1)
    }
  })

  it("that splits traffic reaches every gateway, and unconfirmed gateways are reported", () => {
    const shares = Kind.make({
      name: "shares",
      schema: Schema.Struct({ share: Schema.Finite }),
      canaries: { name, of: ({ share }) => share === 0 ? undefined : { ...canaries, share } }
    })
    const cluster = new CatalogCluster({ seed: 1, ids: five, kinds: [shares] })
    cluster.world.runFor(100)
    cluster.reign(1, "a", { replicas: ["b"] })
    cluster.world.runFor(500)
    const gateway = (id: string) => {
      const told: Array<number | undefined> = []
      const { changes, taken } = cluster.catalog(id)
      const state = { told, isSlow: false }
      cluster.fork(Stream.runForEach(changes, ({ canaries, piece = 0 }) => {
        told.push(canaries?.share)
        return state.isSlow ? Effect.void : taken(piece)
      }))
      return state
    }
    const gateways = new Map(five.map((id) => [id, gateway(id)]))
    const divide = (share: number) => {
      cluster.get(cluster.catalog("d").update(shares, name, () => Result.succeed({ share })))
      return cluster.get(cluster.catalog("d").follow(name))
    }
    const last = () => five.map((id) => gateways.get(id)?.told.at(-1))
    assert.deepStrictEqual(divide(1000), [])
    assert.deepStrictEqual(last(), five.map(() => 1000))
    for (const id of ["a", "e"]) Object.assign(gateways.get(id) ?? {}, { isSlow: true })
    assert.deepStrictEqual(divide(0), ["a", "e"])
    assert.deepStrictEqual(last(), five.map(() => undefined))
  })

  it("loses no change when several nodes change it at once", () => {
    const { add, cluster, read } = started()
    cluster.get(Effect.all(five.flatMap((id) => [add(id, 1), add(id, 1)]), { concurrency: "unbounded" }))
    assert.strictEqual(read("a"), 10)
  })

  it("is not written when too few nodes can be reached, and does not appear later", () => {
    const { add, cluster, read } = started()
    cluster.get(add("a", 1))
    cluster.net.partition(["10.0.0.97"], ["10.0.0.98", "10.0.0.99", "10.0.0.100", "10.0.0.101"])
    assert.strictEqual(cluster.error(add("a", 1))._tag, "NotDurable")
    cluster.net.heal()
    cluster.world.runFor(10_000)
    cluster.reign(2, "b")
    cluster.world.runFor(10_000)
    for (const id of five) assert.strictEqual(read(id), 1)
    assert.strictEqual(disksWith(cluster, /^values-prepared\//), 0)
  })

  it("uses its kind's merge function after a partition", () => {
    const { add, cluster, read } = started()
    cluster.get(add("a", 1))
    cluster.world.runFor(300)
    const [left, right] = [["a", "b"], ["c", "d", "e"]]
    cluster.net.partition(["10.0.0.97", "10.0.0.98"], ["10.0.0.99", "10.0.0.100", "10.0.0.101"])
    cluster.tellGone(left, right)
    cluster.tellGone(right, left)
    cluster.reign(2, "c", { to: right })
    cluster.world.runFor(3000)
    cluster.get(add("a", 7))
    cluster.get(add("c", 2))
    assert.deepStrictEqual([read("b"), read("e")], [8, 3])
    cluster.net.heal()
    cluster.tellMembers()
    cluster.reign(3, "c")
    cluster.world.runFor(10_000)
    for (const id of five) assert.strictEqual(read(id), 8)
  })

  it("survives a failover and a full cluster crash", () => {
    const { add, cluster, read } = started()
    cluster.get(add("a", 1))
    cluster.kill("a")
    cluster.tellMembers()
    cluster.reign(2, "e")
    assert.strictEqual(cluster.get(add("e", 1)).count, 2)
    for (const id of ["b", "c", "d", "e"]) cluster.kill(id)
    for (const id of five) cluster.start(id)
    cluster.tellMembers()
    cluster.world.runFor(100)
    cluster.reign(3, "b")
    cluster.world.runFor(10_000)
    for (const id of five) assert.strictEqual(read(id), 2)
  })

  it("of an unknown kind is kept and merged by last write wins", () => {
    const { add, cluster } = started()
    cluster.kill("e")
    cluster.kinds = []
    cluster.start("e")
    cluster.tellMembers()
    cluster.reign(2, "a")
    cluster.get(add("a", 4))
    cluster.world.runFor(5000)
    const kept = cluster.partsOf("e").recordStore.get("counter/hello")?.value?.text
    assert.strictEqual(kept, JSON.stringify({ count: 4, by: "a" }))
  })
})

describe("merging values", () => {
  const stamp = (sequence: number, master = "a") => ({ epoch: 1, sequence, master })
  const values = [[1, 5, "x"], [2, 3, "y"], [3, 4, "z"], [3, 4, "w"]].map(([sequence, count, by], i) =>
    CatalogState.valueChange("counter", name, {
      stamp: stamp(Number(sequence), String(i % 2)),
      text: counter.encode({ count: Number(count), by: String(by) })
    })
  )
  const fold = (records: ReadonlyArray<CatalogState.CatalogRecord>, kinds: Kind.Kinds) => {
    const state = CatalogState.make({ kinds })
    for (const record of records) CatalogState.apply(state, record)
    return CatalogState.digest(state)
  }

  it("is order-independent and idempotent, even for an unknown kind", () => {
    for (const kinds of [new Map<string, Kind.Known>([["counter", counter]]), new Map<string, Kind.Known>()]) {
      const digests = new Set<string>()
      for (const a of values) {
        for (const b of values) for (const c of values) digests.add(fold([a, b, c, ...values, a, c], kinds))
      }
      assert.strictEqual(digests.size, 1)
    }
  })

  it("evicts only finished values", () => {
    const state = CatalogState.make({ keptRemoved: 2, kinds: new Map([["counter", counter]]) })
    for (let n = 1; n <= 9; n++) {
      const text = counter.encode({ count: n % 3 === 0 ? 1 : 100, by: "a" })
      const other = Manifest.FunctionName.make(`f${n}`)
      CatalogState.apply(state, CatalogState.valueChange("counter", other, { stamp: stamp(n), text }))
    }
    assert.sameMembers([...state.values.keys()], ["f3", "f6", "f9", "f7", "f8"].map((id) => `counter/${id}`))
  })
})

describe("the disk", () => {
  it.effect("stores values in directories that 0.1.0 ignores", () =>
    Effect.gen(function*() {
      const files = new Map<string, Uint8Array>()
      const recordStore = yield* RecordStore.open(Store.makeMemory(files), new Map([["counter", counter]]))
      const stamp = recordStore.nextStamp(1, "a", 0)
      const text = counter.encode({ count: 1, by: "a" })
      yield* recordStore.prepare(
        CatalogState.valueChange("counter", name, { stamp: recordStore.nextStamp(1, "b", 0), text })
      )
      yield* recordStore.commit(CatalogState.valueChange("counter", name, { stamp, text }))
      assert.deepStrictEqual([...files.keys()].filter((path) => /^(records|prepared)\//.test(path)), [])
      const again = yield* RecordStore.open(Store.makeMemory(files))
      assert.strictEqual(again.get("counter/hello")?.value?.text, text)
      assert.strictEqual(CatalogState.digest(again.state), CatalogState.digest(recordStore.state))
    }))
})
