/** Injects a defect into every background loop of the library's layers. */
import { assert, it } from "@effect/vitest"
import { Effect, Layer, Logger, Schema } from "effect"
import { TestClock } from "effect/testing"
import { Leader, type Membership, Roles, SharedMap } from "../../src/index.ts"
import { TestCluster } from "../../src/testing/index.ts"
import { Defects } from "../simulation/lifecycle/Defects.ts"
import { get, set, Stock } from "./replicated/Fixtures.ts"

const names = ["a", "b", "c"]

it.effect.each<{ loop: string; strategy: Layer.Layer<Leader.Leader, Error, Membership.Membership | Roles.Roles> }>([
  { loop: "gossip elections", strategy: Leader.layer() },
  { loop: "voter elections", strategy: Leader.layerVoters({ voters: names }) },
  { loop: "node elections", strategy: Leader.layerNode }
])("a map and $loop work after a defect in each loop", ({ loop, strategy }) =>
  Effect.gen(function*() {
    const defects = new Defects()
    const leaders = new Set<string>()
    const cluster = yield* TestCluster.make({
      seeds: ["a"],
      layer: ({ name }) => {
        const lead = Effect.acquireUseRelease(
          Effect.sync(() => leaders.add(name)),
          () => Effect.never,
          () => Effect.sync(() => leaders.delete(name))
        )
        return Layer.merge(Leader.layerRun("job", () => lead), SharedMap.layer(Stock, { schema: Schema.String })).pipe(
          Layer.provide(strategy),
          Layer.provide(Roles.layer),
          Layer.provideMerge(defects.layer)
        )
      }
    })
    const start = (name: string) => Effect.tap(cluster.start(name), TestClock.adjust("5 seconds"))
    const [a, b, c] = yield* Effect.all([start("a"), start("b"), start("c")])
    assert.includeMembers(yield* a.run(defects.failAll), [loop, "peer directory", "replication of Stock"])
    yield* Effect.andThen(a.kill, TestClock.adjust("20 seconds"))
    yield* b.run(Effect.andThen(set("key", "value"), Effect.sleep(500)))
    assert.strictEqual(yield* c.run(get("key")), "value")
    // A killed member runs no finalizers.
    assert.lengthOf([...leaders].filter((name) => name !== "a"), 1)
  }).pipe(Effect.provide(Logger.layer([]))))
