import { assert, describe, it } from "@effect/vitest"
import type * as Warm from "../../../src/contract/protocol/Warm.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as MovePlanner from "../../../src/platform/placement/MovePlanner.ts"
import { idleLoad, manifestOf, warmOf } from "../../runtime/gateway/Fakes.ts"

const warm = (name: string, fields?: Parameters<typeof warmOf>[1]) => warmOf(manifestOf(name), fields)
const many = (length: number) => Array.from({ length }, (_, at) => warm(`f${at}`, { priority: at }))

const node = (id: string, fields: Partial<MovePlanner.Node> = {}, running: ReadonlyArray<Warm.Version> = []) => ({
  ...idleLoad,
  id,
  standing: "staying" as const,
  instances: running.length,
  pools: running.map((each) => ({
    ...each,
    instances: 1,
    inflight: 0,
    queued: 0,
    utilization: 0,
    queueMs: 0,
    isActive: false
  })),
  ...fields
})

const request = (nodes: ReadonlyArray<MovePlanner.Node>, all: ReadonlyArray<Warm.Version>) => ({
  self: "self",
  nodes,
  warm: all,
  tried: new Map<string, ReadonlyArray<string>>()
})

const targets = (moves: ReadonlyArray<Warm.Move>) => moves.map(({ to }) => to)
const countOn = (moves: ReadonlyArray<Warm.Move>, id: string) => targets(moves).filter((to) => to === id).length

describe("MovePlanner.handOver", () => {
  it("orders the moves by value, and fills the emptiest nodes first", () => {
    const moves = MovePlanner.handOver(request([node("a", { instances: 6 }), node("b")], many(10)))
    assert.deepStrictEqual(moves.map((move) => move.warm.priority), [9, 8, 7, 6, 5, 4, 3, 2, 1, 0])
    assert.deepStrictEqual([countOn(moves, "a"), countOn(moves, "b")], [2, 8])
  })

  it("needs no start for a function that runs elsewhere, unless its load needs the instances", () => {
    const [light, heavy] = [warm("light"), warm("heavy", { instances: 2 })]
    const holder = node("a", { instances: 30 }, [light, heavy])
    const plan = (...others: ReadonlyArray<MovePlanner.Node>) =>
      MovePlanner.handOver(request([holder, ...others], [light, heavy])).map(({ instances, to }) => [to, instances])
    assert.deepStrictEqual(plan(node("b")), [["a", 1], ["b", 2]])
    assert.deepStrictEqual(plan(), [["a", 1], ["a", 3]])
  })

  it("prefers upgraded nodes, and uses a canary only as a last resort", () => {
    const nodes = [node("old", { standing: "outgoing" }), node("new"), node("canary", { standing: "avoided" })]
    const moves = MovePlanner.handOver(request(nodes, many(9)))
    assert.deepStrictEqual(["old", "new", "canary"].map((id) => countOn(moves, id)), [3, 6, 0])
    assert.deepStrictEqual(targets(MovePlanner.handOver(request(nodes.slice(2), many(1)))), ["canary"])
  })

  it("counts the memory of two nodes on one machine once", () => {
    const nodes = [node("a", { freeMb: 100 }), node("a.b", { freeMb: 100 }), node("c", { instances: 60 })]
    const moves = MovePlanner.handOver(request(nodes, many(9).map((each) => ({ ...each, instances: 0 }))))
    assert.strictEqual(countOn(moves, "a") + countOn(moves, "a.b"), 5)
  })

  it("gives an expired function only spare memory, and skips the nodes that it has tried", () => {
    const expired = warm("f", { isExpired: true })
    const nodes = [node("a", { spareMb: 10 }), node("b", { spareMb: 100, instances: 9 })]
    assert.deepStrictEqual(targets(MovePlanner.handOver(request(nodes, [expired]))), ["b"])
    assert.isEmpty(MovePlanner.handOver({ ...request(nodes, [expired]), tried: new Map([[expired.version, ["b"]]]) }))
  })
})

describe("MovePlanner.relocate", () => {
  const relocate = (nodes: ReadonlyArray<MovePlanner.Node>, all = [warm("f", { sizeMb: 14 })]) =>
    targets(MovePlanner.relocate(request(nodes, all)))

  it("does not count on the little room that a full node has", () => {
    assert.isEmpty(relocate([node("a", { freeMb: 40, totalMb: 850 })]))
    assert.deepStrictEqual(relocate([node("a", { freeMb: 140, totalMb: 850 })]), ["a"])
  })

  it("fills the free places and no more", () => {
    const nodes = [node("a", { instances: 64, isFull: true }), node("b", { instances: 63 }), node("c", { freeMb: 1 })]
    assert.deepStrictEqual(relocate(nodes, many(2)), ["b"])
  })

  it("skips a version that still runs somewhere, and this machine", () => {
    assert.isEmpty(relocate([node("a", {}, [warm("f")]), node("b")]))
    assert.isEmpty(relocate([node("self"), node("self.b")]))
  })
})

describe("Rebalancing", () => {
  it("ends by itself, and never leaves the new node with more than a donor", () => {
    for (let seed = 1; seed <= 200; seed++) {
      const random = Prng.make(seed)
      const running = new Map(Array.from({ length: 1 + Prng.below(random, 6) }, (_, at) => {
        const length = Prng.below(random, 60)
        return [`n${at}`, Array.from({ length }, (_, i) => warm(`n${at}f${i}`, { sizeMb: 5 + Prng.below(random, 40) }))]
      })).set("self", [])
      const measure = (id: string) => {
        const own = running.get(id) ?? []
        const freeMb = own.reduce((left, { history }) => left - history.sizeMb, 3000)
        return node(id, { freeMb, totalMb: 3200 }, own)
      }
      const exhausted = new Set<string>()
      for (let round = 0;; round++) {
        assert.isBelow(round, 100, `seed ${seed}`)
        const [transfer] = MovePlanner.transfers([...running.keys()].map(measure), "self")
          .filter(({ donor }) => !exhausted.has(donor))
        if (transfer === undefined) break
        const own = running.get(transfer.donor) ?? []
        const donation = { donor: measure(transfer.donor), receiver: measure("self"), warm: own, joinedMs: 0 }
        const moved = MovePlanner.donate(donation).map((move) => move.warm)
        if (moved.length === 0) exhausted.add(transfer.donor)
        assert.isAtMost(moved.length, 2)
        running.set(transfer.donor, own.filter((each) => !moved.includes(each))).get("self")?.push(...moved)
        assert.isAtMost(measure("self").instances, measure(transfer.donor).instances, `seed ${seed}`)
      }
      const most = Math.max(...running.values().map(({ length }) => length))
      assert.isAtLeast(measure("self").instances, 0.8 * most - 2, `seed ${seed}`)
    }
  })
})
