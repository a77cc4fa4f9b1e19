import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { Cluster } from "./Cluster.ts"
import * as LargeJoin from "./LargeJoin.ts"

describe("Merging member state", () => {
  it("forms a cluster without seeds, and lets a member refute a false death", () => {
    const cluster = new Cluster()
    const [a, b, c] = [cluster.start("a", "10.0.0.1"), cluster.start("b", "10.0.0.2"), cluster.start("c", "10.0.0.3")]
    const registry = [a, b, c].flatMap((node) => cluster.members(node))
    cluster.run(a.service.merge(registry))
    cluster.agree([a, b, c], ["a:alive", "b:alive", "c:alive"], 5000)
    cluster.run(a.service.merge(registry.map((member) => ({ ...member, status: "dead" }))))
    cluster.agree([a, b, c], ["a:alive", "b:alive", "c:alive"], 5000)
    assert.notInclude(a.changes.map(({ _tag }) => _tag), "Failed")
    cluster.run(c.service.leave)
    cluster.run(a.service.merge(registry))
    assert.include(cluster.view(a), "c:left")
    assert.strictEqual(cluster.run(Effect.flip(c.service.merge(registry)))._tag, "HasLeft")
  })

  it("merges nothing if an entry is invalid", () => {
    const cluster = new Cluster()
    const a = cluster.start("a", "10.0.0.1")
    const members = LargeJoin.fleet(2).map((member, i) => ({ ...member, incarnation: 0 - i }))
    assert.include(cluster.run(Effect.flip(a.service.merge(members))), { _tag: "InvalidMember", index: 1 })
    assert.deepStrictEqual(cluster.view(a), ["a:alive"])
  })

  it("takes at most half the bytes in a join if both sides offer compression", () => {
    const compressed = LargeJoin.bytes({ seed: true, joiner: true })
    for (const seed of [true, false]) assert.isAtMost(2 * compressed, LargeJoin.bytes({ seed, joiner: !seed }))
  })
})
