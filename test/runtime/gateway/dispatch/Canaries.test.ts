import { assert, describe, it } from "@effect/vitest"
import type * as Link from "../../../../src/contract/protocol/Link.ts"
import * as Canaries from "../../../../src/runtime/gateway/dispatch/Canaries.ts"

const told: Link.Canaries = {
  nodes: ["new-1", "new-2", "new-3"],
  share: 1000,
  release: "2.0.0",
  stage: "2.0.0/1/0",
  isPromoted: false
}
const keys = Array.from({ length: 10_000 }, (_, at) => `key ${at}`)
const ready = () => "ready" as const
const member = (id: string, release: string): Link.Member => ({
  id,
  bootId: 1,
  status: "alive",
  data: undefined,
  release
})
const members = [member("old", "1.0.0"), member("old-2", "1.0.0"), member("new-1", "2.0.0"), member("new-4", "2.0.0")]
const divided = (change: Partial<Link.Canaries> = {}, self = "old") =>
  Canaries.make({ ...told, ...change }, { self, members })

describe("Canaries", () => {
  it("receive their share of keys and an exact share of unkeyed calls", () => {
    for (const share of [0, 1, 1000, 3333, 9999]) {
      const canaries = divided({ share })
      const count = (key: (at: number) => string | undefined) =>
        keys.filter((_, at) => Canaries.takes(canaries, key(at), ready)).length
      assert.strictEqual(count(() => undefined), share)
      assert.approximately(count((at) => keys[at]), share, 200)
    }
  })

  it("keep every key that reached them while their share grows", () => {
    let before: ReadonlyArray<string> = []
    for (const share of [100, 1000, 2500, 5000, 9000]) {
      const canaries = divided({ share, stage: `2.0.0/1/${share}` })
      const now = keys.filter((key) => Canaries.takes(canaries, key, ready))
      assert.isTrue(before.every((key) => now.includes(key)))
      assert.isAbove(now.length, before.length)
      before = now
    }
  })

  it("are preferred for all cold starts after promotion", () => {
    const takes = (isPromoted: boolean, local: "none" | "grow" | "starting" | "ready") =>
      Canaries.takes(divided({ isPromoted, share: 0 }), "key", () => local)
    assert.deepStrictEqual([takes(true, "none"), takes(true, "grow")], [true, false])
    assert.deepStrictEqual([takes(true, "ready"), takes(true, "starting")], [false, false])
    assert.deepStrictEqual([takes(false, "none"), takes(false, "grow")], [false, false])
  })

  it("do not split their own traffic", () => {
    assert.isFalse(Canaries.takes(divided({ share: 9999, isPromoted: true }, "new-2"), undefined, () => "none"))
  })

  it("include all upgraded nodes after promotion, and are avoided before it or on rollback", () => {
    const seen = (change: Partial<Link.Canaries>, self: string) => {
      const { avoids, nodes } = divided({ nodes: ["new-1"], ...change }, self)
      return [[...nodes].join(), ["old", "old-2", "new-1", "new-4"].filter(avoids).join()]
    }
    assert.deepStrictEqual(seen({}, "old"), ["new-1", "new-1,new-4"])
    assert.deepStrictEqual(seen({}, "new-1"), ["new-1", ""])
    assert.deepStrictEqual(seen({ isPromoted: true }, "old"), ["new-1,new-4", ""])
    const back = { nodes: [], share: 10_000, release: "1.0.0", isPromoted: true }
    assert.deepStrictEqual(seen(back, "old"), ["old,old-2", "new-1,new-4"])
    assert.deepStrictEqual(seen(back, "new-1"), ["old,old-2", ""])
  })

  it("balance each version across two nodes by load", () => {
    const canaries = divided({ nodes: Array.from({ length: 9 }, (_, at) => `new-${at}`) })
    const loads = new Map<string, number>()
    const pick = (version: string, tried: ReadonlyArray<string> = []) => {
      const id = Canaries.pick(canaries, version, { tried, load: (id) => loads.get(id) ?? 0 })
      if (id !== undefined) loads.set(id, (loads.get(id) ?? 0) + 1)
      return id
    }
    for (let at = 0; at < 10; at++) pick("v1")
    assert.deepStrictEqual([...loads.values()], [5, 5])
    const [first = "", second = ""] = loads.keys()
    assert.notInclude([first, second], pick("v1", [first, second]))
    loads.clear()
    loads.set(first, -1)
    assert.strictEqual(pick("v1"), second)
    const firsts = new Set(keys.slice(0, 100).map((key) => Canaries.pick(canaries, key, { tried: [], load: () => 0 })))
    assert.strictEqual(firsts.size, 9)
    assert.isUndefined(Canaries.pick(canaries, "v1", { tried: [], load: () => -1 }))
  })
})
