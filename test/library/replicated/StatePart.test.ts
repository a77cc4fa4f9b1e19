import { assert, describe, it } from "@effect/vitest"
import { Context, Effect, Layer, Logger, Option, Schema } from "effect"
import { TestClock } from "effect/testing"
import { Handover, Roles, SharedMap } from "../../../src/index.ts"
import { TestCluster } from "../../../src/testing/index.ts"
import { get, set, Stock } from "./Fixtures.ts"

const member = Effect.gen(function*() {
  const cluster = yield* TestCluster.make({ layer: Roles.layer, seeds: ["a"] })
  const started = yield* cluster.start("a")
  yield* Effect.addFinalizer(() => started.kill)
  yield* TestClock.adjust("5 seconds")
  return started
}).pipe(Effect.provide(Logger.layer([])))

const named = (name: string) =>
  SharedMap.layer(Context.Service<SharedMap.SharedMap<string>>(name), { schema: Schema.String })

describe("a state's layer", () => {
  it.effect("can be built again, with another schema, and finds the map's entries", () =>
    Effect.gen(function*() {
      const { run } = yield* member
      class Numbers extends Context.Service<Numbers, SharedMap.SharedMap<number>>()(Stock.key) {}
      const stock = SharedMap.layer(Stock, { schema: Schema.String })
      yield* run(Effect.provide(Effect.all([set("k", "1"), Effect.sleep(500), get("k")]), stock))
      assert.strictEqual(yield* run(Effect.provide(get("k"), stock)), "1")
      const numbers = SharedMap.layer(Numbers, { schema: Schema.FiniteFromString })
      assert.deepStrictEqual(yield* run(Effect.provide(Numbers.use(({ get }) => get("k")), numbers)), Option.some(1))
    }))

  it.effect("passes a value's last update to the next layer, and then rejects updates", () =>
    Effect.gen(function*() {
      const { run } = yield* member
      class Count extends Context.Service<Count, Handover.State<number>>()("Count") {}
      const layer = Handover.layerState(Count, { schema: Schema.Int, initial: 0 })
      const add = ({ modify }: Count["Service"]) => modify((n) => [n + 1, n + 1])
      const closed = yield* run(Effect.provide(Count.use((count) => Effect.as(add(count), count)), layer))
      for (const expected of [2, 3]) assert.strictEqual(yield* run(Effect.provide(Count.use(add), layer)), expected)
      assert.strictEqual((yield* run(Effect.flip(add(closed))))._tag, "NotMaster")
    }))

  it.effect("names the limit that it exceeds, and does not count the layers that have closed", () =>
    Effect.gen(function*() {
      const { run } = yield* member
      const build = (names: ReadonlyArray<string>) =>
        run(Effect.scoped(Effect.forEach(names, (name) => Layer.build(named(name))))).pipe(
          Effect.as("built"),
          Effect.catchDefect((defect) => Effect.succeed(String(defect)))
        )
      const many = (count: number, prefix: string) => Array.from({ length: count }, (_, i) => `${prefix}${i}`)
      assert.include(yield* build(["twice", "twice"]), "already provides it")
      assert.include(yield* build(["x".repeat(199)]), "at most 198 characters")
      assert.include(yield* build(many(16, "first")), "15 states at a time")
      assert.strictEqual(yield* build(many(15, "second")), "built")
    }))
})
