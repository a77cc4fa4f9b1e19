import { assert, describe, it } from "@effect/vitest"
import { Effect, Layer, Logger, Scope } from "effect"
import { TestClock } from "effect/testing"
import { Leader, Roles } from "../../../../src/index.ts"
import { TestCluster } from "../../../../src/testing/index.ts"

const strategies: Record<string, Layer.Layer<Leader.Leader, Leader.InvalidVoters, TestCluster.Services>> = {
  gossip: Leader.layer(),
  voters: Leader.layerVoters({ voters: ["a", "b", "c"] })
}
const quiet = Effect.provide(Logger.layer([]))
const stay = <A, E, R>(open: Effect.Effect<A, E, R>) =>
  Effect.flatMap(Scope.make(), (scope) => Scope.provide(open, scope))

describe("Leader.observe", () => {
  for (const [strategy, layer] of Object.entries(strategies)) {
    it.effect(`follows the leader without becoming one, with ${strategy}`, () =>
      Effect.gen(function*() {
        const [a, b] = yield* (yield* TestCluster.make({ layer: Layer.orDie(layer) })).startAll(["a", "b", "c"])
        const { current } = yield* a.run(stay(Leader.observe("job")))
        yield* TestClock.adjust("20 seconds")
        assert.deepStrictEqual(yield* a.run(current), { leader: undefined, term: undefined, vacancy: undefined })
        yield* b.fork(Leader.run("job", Effect.never))
        yield* TestClock.adjust("20 seconds")
        assert.strictEqual((yield* a.run(current)).leader, "b")
        yield* b.kill
        yield* TestClock.adjust("30 seconds")
        assert.deepStrictEqual(yield* a.run(current), { leader: undefined, term: undefined, vacancy: undefined })
      }).pipe(quiet))

    it.effect(`reports a member that has not reached its seeds, with ${strategy}`, () =>
      Effect.gen(function*() {
        const cluster = yield* TestCluster.make({
          layer: Layer.orDie(layer),
          membership: ({ name }) => ({ join: name === "a" ? ["10.0.0.2:7946"] : [] })
        })
        const a = yield* cluster.start("a")
        const { current } = yield* a.run(stay(Leader.Leader.use(({ campaign }) => campaign("job"))))
        yield* TestClock.adjust("10 seconds")
        assert.include((yield* a.run(current)).vacancy?.message, "has not reached any other member")
        yield* cluster.start("b")
        yield* TestClock.adjust("1 minute")
        assert.strictEqual((yield* a.run(current)).leader, "a")
      }).pipe(quiet))
  }

  it.effect("names the master but gives it no term", () =>
    Effect.gen(function*() {
      const a = yield* (yield* TestCluster.make({ layer: Layer.provide(Leader.layerNode, Roles.layer) })).start("a")
      const { current } = yield* a.run(stay(Leader.observe("job")))
      yield* TestClock.adjust("5 seconds")
      const { leader, term } = yield* a.run(current)
      assert.deepStrictEqual([leader, term], ["a", undefined])
    }).pipe(quiet))
})
