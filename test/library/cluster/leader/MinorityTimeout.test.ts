import { assert, describe, it } from "@effect/vitest"
import { Effect, Layer, Logger } from "effect"
import { TestClock } from "effect/testing"
import { Leader, Roles } from "../../../../src/index.ts"
import { TestCluster } from "../../../../src/testing/index.ts"

const prefer = "availability"
const strategies = {
  layer: Leader.layer({ prefer }),
  layerNode: Layer.provide(Leader.layerNodeWith({ prefer }), Roles.layer)
}

describe.each(["layer", "layerNode"] as const)("minorityTimeout with Leader.%s", (strategy) => {
  const start = Effect.gen(function*() {
    const led = new Set<string>()
    const cluster = yield* TestCluster.make({
      seeds: ["a"],
      membership: () => ({ minorityTimeout: "40 seconds" }),
      layer: ({ name }) =>
        Layer.provide(
          Leader.layerRun("job", () => Effect.andThen(Effect.sync(() => led.add(name)), Effect.never)),
          strategies[strategy]
        )
    })
    const add = (name: string) => Effect.tap(cluster.start(name), TestClock.adjust("4 seconds"))
    const members = yield* Effect.all({ a: add("a"), b: add("b"), c: add("c") })
    const leadersAfter = (seconds: number) => Effect.map(TestClock.adjust(1000 * seconds), () => [...led].join(""))
    return { ...members, cluster, leadersAfter }
  }).pipe(Effect.provide(Logger.layer([])))

  it.effect("rides out a shorter outage, but not a longer one", () =>
    Effect.gen(function*() {
      const { a, b, c, cluster, leadersAfter } = yield* start
      for (const [seconds, leaders] of [[38, "a"], [48, "ac"]] as const) {
        yield* cluster.partition([a, b], [c])
        yield* leadersAfter(seconds)
        yield* cluster.heal
        assert.strictEqual(yield* leadersAfter(10), leaders)
      }
    }))

  it.effect("does not hold up a majority", () =>
    Effect.gen(function*() {
      const { a, leadersAfter } = yield* start
      // Halfway between two heartbeats.
      yield* TestClock.adjust(100)
      yield* a.vanish
      assert.strictEqual(yield* leadersAfter(strategy === "layer" ? 15 : 1.5), "ab")
    }))

  it.effect("does not hold up a minority whose leader has exited", () =>
    Effect.gen(function*() {
      const { a, b, leadersAfter } = yield* start
      yield* Effect.andThen(a.kill, b.vanish)
      assert.strictEqual(yield* leadersAfter(20), "ac")
    }))
})
