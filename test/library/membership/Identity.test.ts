import { assert, describe, it } from "@effect/vitest"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Config from "../../../src/library/membership/Config.ts"
import * as Identity from "../../../src/library/membership/Identity.ts"
import { Cluster } from "./Cluster.ts"

const Device = Identity.define({
  schema: Schema.Struct({ slot: Schema.String, rank: Schema.Int }),
  name: ({ slot }) => slot,
  wins: (self, other) => self.rank > other.rank
})

const start = (cluster: Cluster, n: number, slot: string, rank: number, seed = 1) => {
  const node = cluster.start(slot, `10.0.0.${n}`, { ...Device.of({ slot, rank }), join: [`10.0.0.${seed}:7946`] })
  cluster.world.runFor(1000)
  return node
}

describe("Identity", () => {
  for (const merging of [false, true]) {
    it.each([1, 2, 3])(
      `resolves rank 2 against a newer rank %i when ${merging ? "clusters merge" : "it joins"}`,
      (rank) => {
        const cluster = new Cluster({ seed: rank, conditions: { loss: 0.05 } })
        const [a, b] = [start(cluster, 1, "a", 0), start(cluster, 2, "b", 0, merging ? 2 : 1)]
        const [older, newer] = [start(cluster, 3, "x", 2), start(cluster, 4, "x", rank, 2)]
        cluster.run(b.service.join(["10.0.0.1:7946"]))
        cluster.world.runFor(60_000)
        const [winner, loser] = rank > 2 ? [newer, older] : [older, newer]
        assert.include(JSON.stringify(loser.fiber.pollUnsafe()), "NameConflict")
        assert.isUndefined(winner.fiber.pollUnsafe())
        for (const node of [a, b]) {
          const x = cluster.members(node).find(({ id }) => id === "x")
          assert.deepStrictEqual([x?.address.host, x?.status], [winner.ip, "alive"])
        }
      }
    )
  }

  it("survives a metadata change", () => {
    const cluster = new Cluster()
    const [a, b] = [start(cluster, 1, "a", 1), start(cluster, 2, "b", 2)]
    cluster.run(b.service.setMetadata(Uint8Array.of(255)))
    cluster.world.runFor(1000)
    const seen = cluster.members(a)[1] ?? assert.fail("b is missing")
    assert.deepStrictEqual(Device.read(seen), Option.some({ slot: "b", rank: 2 }))
    assert.include(new TextDecoder().decode(seen.meta), `"metadata":"/w=="`)
  })

  it("must match its schema and fit in the metadata", () => {
    for (const [rank, bytes] of [[0.5, 0], [1, 500]] as const) {
      const options = { ...Device.of({ slot: "a", rank }), bind: "10.0.0.1:1", metadata: new Uint8Array(bytes) }
      assert.strictEqual(Result.getOrThrow(Result.flip(Config.resolve(options))).field, "identity")
    }
  })
})
