/** The stores across members, and during faults. */
import { assert, describe, it } from "@effect/vitest"
import { type Duration, Effect, Fiber, Layer, Logger, Schedule } from "effect"
import { KeyValueStore, Persistence, RateLimiter } from "effect/persistence"
import { TestClock } from "effect/testing"
import { Roles, SharedStores } from "../../../src/index.ts"
import { TestCluster } from "../../../src/testing/index.ts"

const begin = Effect.fnUntraced(function*(options: SharedStores.ReadOptions = {}) {
  const layer = Layer.mergeAll(
    SharedStores.layerKeyValueStore(options),
    SharedStores.layerBackingPersistence(options),
    SharedStores.layerPersistence(options),
    Layer.provide(RateLimiter.layer, SharedStores.layerRateLimiterStore(options))
  ).pipe(Layer.provideMerge(Roles.layer))
  const cluster = yield* Effect.provide(
    TestCluster.make({ layer, seeds: ["a", "b"], network: { latency: [5, 15] } }),
    Logger.layer([])
  )
  const [a, b, c] = yield* cluster.startAll(["a", "b", "c"])
  yield* TestClock.adjust("8 seconds")
  return { a, b, c, cluster }
})

const use = <A, E>(f: (store: KeyValueStore.KeyValueStore) => Effect.Effect<A, E>) => KeyValueStore.KeyValueStore.use(f)

/** Makes `count` concurrent requests against a limit of 10, and returns how many were admitted. */
const admitted = (count: number) =>
  RateLimiter.RateLimiter.use(({ consume }) =>
    Effect.replicateEffect(Effect.isSuccess(consume({ key: "ada", limit: 10, window: "1 day" })), count, {
      concurrency: "unbounded"
    })
  ).pipe(Effect.map((all) => all.filter(Boolean).length))

describe("SharedStores", () => {
  it.effect("reads and lists another member's write at once", () =>
    Effect.gen(function*() {
      const { b, c } = yield* begin({ replicateEvery: "1 second" })
      for (const key of ["1", "2", "3"]) {
        yield* b.run(use(({ set }) => set(key, key)))
        assert.strictEqual(yield* c.run(use(({ size }) => size)), Number(key))
        yield* b.run(use(({ set }) => set(key, "new")))
        assert.strictEqual(yield* c.run(use(({ get }) => get(key))), "new")
      }
    }))

  it.effect("is ready only while it has a current copy", () =>
    Effect.gen(function*() {
      const { a, b, c, cluster } = yield* begin()
      yield* Effect.andThen(cluster.partition([a, b], [c]), TestClock.adjust("6 seconds"))
      assert.deepStrictEqual([yield* b.run(SharedStores.isReady), yield* c.run(SharedStores.isReady)], [true, false])
      yield* cluster.heal
      assert.isTrue(yield* c.run(Effect.andThen(SharedStores.ready, SharedStores.isReady)))
    }))

  it.effect("admits requests under a limit so high that a token takes no time", () =>
    Effect.gen(function*() {
      const { b } = yield* begin()
      const limit = Number.MAX_SAFE_INTEGER
      for (const algorithm of ["token-bucket", "token-bucket", "fixed-window"] as const) {
        const request = { algorithm, key: "ada", limit, window: "1 minute" } as const
        assert.isAbove(
          (yield* b.run(RateLimiter.RateLimiter.use(({ consume }) => consume(request)))).remaining,
          limit - 3
        )
      }
    }))

  it.effect("reads without a master if reads are local", () =>
    Effect.gen(function*() {
      const { a, b, c, cluster } = yield* begin({ reads: "local" })
      yield* a.run(use(({ set }) => set("key", "value")))
      yield* TestClock.adjust("1 second")
      yield* cluster.partition([a, b], [c])
      assert.strictEqual(yield* c.run(use(({ get }) => get("key"))), "value")
    }))

  it.effect("modifies a key atomically from every member", () =>
    Effect.gen(function*() {
      const { a, b, c } = yield* begin()
      yield* a.run(use(({ set }) => set("count", "0")))
      const add = use(({ modify }) => Effect.replicateEffect(modify("count", (text) => String(Number(text) + 1)), 10))
      const fibers = yield* Effect.forEach([a, b, c], ({ fork }) => fork(add))
      yield* TestClock.adjust("5 seconds")
      yield* Fiber.joinAll(fibers)
      assert.strictEqual(yield* c.run(use(({ get }) => get("count"))), "30")
    }))

  it.effect("keeps stores with different names apart", () =>
    Effect.gen(function*() {
      const { a } = yield* begin()
      yield* a.run(use(({ set }) => set("key", "value")))
      const read = (name: string) =>
        Effect.provide(use(({ get }) => get("key")), SharedStores.layerKeyValueStore({ name }))
      assert.deepStrictEqual(yield* a.run(Effect.forEach(["default", "other"], read)), [
        "value",
        undefined
      ])
    }))

  it.effect("shares a store between layers with equal options, and names the option that conflicts", () =>
    Effect.gen(function*() {
      const { a } = yield* begin({ maxStaleness: "6 seconds" })
      const build = (options: SharedStores.ReadOptions) =>
        Effect.scoped(Layer.build(SharedStores.layerKeyValueStore({ maxStaleness: 6000, ...options }))).pipe(
          Effect.match({ onSuccess: () => "built", onFailure: ({ option }) => option })
        )
      const all = [{ reads: "latest" }, { reads: "local" }, { spreadBy: "zone" }, { name: "new", reads: "Latest" }]
      assert.deepStrictEqual(
        yield* a.run(Effect.forEach(all as Array<SharedStores.ReadOptions>, build)),
        ["built", "reads", "spreadBy", "reads"]
      )
    }))

  it.effect("builds a store again with its new options and manager once its layer has closed", () =>
    Effect.gen(function*() {
      const cluster = yield* Effect.provide(TestCluster.make({ layer: Layer.empty, seeds: ["a"] }), Logger.layer([]))
      const a = yield* cluster.start("a")
      for (const reads of ["latest", "local"] as const) {
        const layer = Layer.provide(SharedStores.layerKeyValueStore({ reads }), Roles.layer)
        const write = use(({ get, set }) => Effect.andThen(set("key", reads), get("key")))
        assert.strictEqual(yield* a.run(Effect.provide(Effect.delay(write, "5 seconds"), layer)), reads)
      }
    }))

  it.effect("reports bad input with Effect's errors", () =>
    Effect.gen(function*() {
      const { b } = yield* begin()
      const tooLarge = yield* b.run(Effect.flip(use(({ set }) => set("key", "x".repeat(2 ** 20)))))
      assert.deepInclude(tooLarge, { _tag: "KeyValueStoreError", method: "set", key: "key" })
      assert.include(tooLarge.message, "1 MiB")
      const store = yield* b.run(Effect.scoped(Persistence.BackingPersistence.use(({ make }) => make("store"))))
      assert.include((yield* b.run(Effect.flip(store.set("key", { n: 1n }, undefined)))).message, "BigInt")
    }))

  it.effect("holds a token bucket's rate when every member competes for it", () =>
    Effect.gen(function*() {
      const { a, b, c } = yield* begin()
      let count = 0
      const take = RateLimiter.RateLimiter.use(({ consume }) =>
        consume({ key: "ada", limit: 10, window: "1 second", algorithm: "token-bucket" })
      ).pipe(Effect.map(() => count++), Effect.ignore, Effect.repeat(Schedule.spaced("40 millis")))
      yield* Effect.forEach([a, b, c], ({ fork }) => fork(take))
      yield* TestClock.adjust("30 seconds")
      assert.isAtMost(count, 10 + 300)
      assert.isAtLeast(count, 300)
    }))

  it.effect("does not refill a token bucket at its former rate", () =>
    Effect.gen(function*() {
      const { b } = yield* begin()
      const isAdmitted = (window: Duration.Input) =>
        b.run(
          RateLimiter.RateLimiter.use(({ consume }) =>
            Effect.isSuccess(consume({ key: "ada", algorithm: "token-bucket", limit: 1, window }))
          )
        )
      assert.isTrue(yield* isAdmitted("1 second"))
      assert.isFalse(yield* isAdmitted("1 hour"))
      yield* TestClock.adjust("2 seconds")
      assert.isFalse(yield* isAdmitted("1 hour"))
    }))

  it.effect("admits no more than the limit after the master crashes", () =>
    Effect.gen(function*() {
      const { a, b, c } = yield* begin()
      const before = (yield* b.run(admitted(3))) + (yield* c.run(admitted(3)))
      yield* a.kill
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual([before, yield* b.run(admitted(10))], [6, 4])
    }))

  for (const [prefer, expected] of [["availability", 6], [undefined, 0]] as const) {
    it.effect(`admits ${expected} more on the smaller side of a partition with prefer: ${prefer}`, () =>
      Effect.gen(function*() {
        const { a, b, c, cluster } = yield* begin({ prefer })
        yield* a.run(admitted(4))
        yield* TestClock.adjust("1 second")
        yield* cluster.partition([a], [b, c])
        yield* TestClock.adjust("10 seconds")
        assert.deepStrictEqual([yield* a.run(admitted(10)), yield* b.run(admitted(10))], [expected, 6])
      }))
  }
})
