import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { Leader, Roles } from "../../../../src/index.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

/** Starts the seed `a` and the member `d`, while the seeds `b` and `c` have ended in the given way. */
const startWithout = Effect.fnUntraced(function*(how: "kill" | "vanish") {
  const cluster = yield* TestCluster.make({ layer: Leader.layer(), seeds: ["a", "b", "c"] })
  for (const name of ["b", "c"]) yield* (yield* cluster.start(name))[how]
  const [a] = yield* cluster.startAll(["a", "d"])

  const scope = yield* Effect.scope
  const { current } = yield* a.run(Leader.Leader.use(({ campaign }) => Scope.provide(campaign("job"), scope)))
  yield* TestClock.adjust("30 seconds")
  return { cluster, leadership: a.run(current) }
})

it.effect("names the seeds that keep a new cluster waiting, and leads once most have responded", () =>
  Effect.gen(function*() {
    const { cluster, leadership } = yield* startWithout("vanish")
    const { term, vacancy } = yield* leadership
    assert.isUndefined(term)
    assert.match(vacancy?.message ?? "", /waiting for the seeds 10\.\S+, 10\.\S+, .*remove/)

    yield* cluster.start("b")
    yield* TestClock.adjust("5 seconds")
    assert.isDefined((yield* leadership).term)
  }))

it.effect("does not wait for seeds that refuse connections", () =>
  Effect.gen(function*() {
    const { leadership } = yield* startWithout("kill")
    assert.isDefined((yield* leadership).term)
  }))

it.effect("names the other seeds while a master has reached none of them", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.make({ layer: Layer.provide(Leader.layerNode, Roles.layer), seeds: ["a", "b"] })
    yield* (yield* cluster.start("b")).kill
    const a = yield* cluster.start("a")

    const scope = yield* Effect.scope
    const { current } = yield* a.run(Leader.Leader.use(({ campaign }) => Scope.provide(campaign("job"), scope)))
    yield* TestClock.adjust("10 seconds")
    assert.match((yield* a.run(current)).vacancy?.message ?? "", /waiting for the seeds 10\.\S+, which/)

    yield* cluster.start("b")
    yield* TestClock.adjust("10 seconds")
    assert.isUndefined((yield* a.run(current)).vacancy)
  }))
