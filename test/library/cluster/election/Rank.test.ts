import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import { ClusterManager } from "../../../../src/library/cluster/ClusterManager.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

const view = Effect.flatMap(ClusterManager, (manager) => manager.view)

describe("The rank of nodes that started at the same moment", () => {
  it.effect("is consistent across nodes, so only one succeeds a killed master", () =>
    Effect.gen(function*() {
      for (const seed of [1, 2, 5]) {
        const cluster = yield* TestCluster.makeNodes({ layer: Layer.empty, seed })
        const nodes = yield* cluster.startAll(["a", "b", "c"])
        yield* TestClock.adjust("10 seconds")
        const views = yield* Effect.forEach(nodes, (node) => node.run(view))
        const starts = views.map(({ members }) => members.map(({ startedAt }) => startedAt))
        assert.deepStrictEqual([starts[1], starts[2]], [starts[0], starts[0]])
        const [, b = 0, c = 0] = starts[0] ?? []
        yield* nodes[0].kill
        yield* TestClock.adjust("200 millis") // Two competing claimants would take longer than this.
        assert.strictEqual((yield* nodes[2].run(view)).reign?.id, b <= c ? "b" : "c")
      }
    }))
})
