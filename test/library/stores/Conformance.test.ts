/** Runs the same calls on Effect's memory layers and on `SharedStores`. */
import { assert, describe, it } from "@effect/vitest"
import { Duration, Effect, Exit, Layer, Logger, Option, Schema } from "effect"
import { KeyValueStore, Persistable, PersistedCache, Persistence, RateLimiter } from "effect/persistence"
import { TestClock } from "effect/testing"
import { Roles, SharedStores } from "../../../src/index.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"
import { TestCluster } from "../../../src/testing/index.ts"

type Stores = KeyValueStore.KeyValueStore | Persistence.BackingPersistence | RateLimiter.RateLimiterStore

const memory: Layer.Layer<Stores> = Layer.mergeAll(
  KeyValueStore.layerMemory,
  Persistence.layerBackingMemory,
  RateLimiter.layerStoreMemory
)

const shared: Layer.Layer<Stores, Roles.LayerError | SharedStores.InvalidOptions, TestCluster.Services> = Layer
  .mergeAll(
    SharedStores.layerKeyValueStore(),
    SharedStores.layerBackingPersistence(),
    SharedStores.layerRateLimiterStore()
  ).pipe(Layer.provide(Roles.layer))

/** Runs an effect on the last of `size` members. Without latency, the stores see the same times. */
const runOn = <A, E>(layer: typeof shared, size: number, effect: Effect.Effect<A, E, Stores>) =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.make({ layer, seeds: ["a"], network: { latency: [0, 0] } })
    const members = yield* cluster.startAll(["a", "b", "c", "d"].slice(0, size))
    yield* TestClock.adjust("5 seconds")
    return yield* (members.at(-1) ?? assert.fail()).run(effect, { limit: "1 hour" })
  }).pipe(Effect.scoped, Effect.provide(Logger.layer([])))

const expect = <A, E, R>(effect: Effect.Effect<A, E, R>, expected: A) =>
  Effect.map(effect, (found) => assert.deepStrictEqual(found, expected))

class Square extends Persistable.Class<{ payload: { n: number } }>()("Square", {
  primaryKey: ({ n }) => String(n),
  success: Schema.Finite,
  error: Schema.String
}) {}

const limiter = RateLimiter.make
const backing = (storeId: string) => Persistence.BackingPersistence.use(({ make }) => make(storeId))
const retryAfter = (error: RateLimiter.RateLimiterError) =>
  error.reason._tag === "RateLimitExceeded" ? Duration.toMillis(error.reason.retryAfter) : error.message

const cases: Record<string, Effect.Effect<void, Error | string, Stores>> = {
  "stores strings and bytes, and converts between them": Effect.gen(function*() {
    const store = yield* KeyValueStore.KeyValueStore
    yield* expect(store.get("text"), undefined)
    yield* store.set("text", "abcd")
    yield* store.set("bytes", Uint8Array.of(0, 255))
    yield* store.set("", "")
    yield* expect(Effect.forEach(["text", "bytes", ""], store.get), ["abcd", "AP8=", ""])
    yield* expect(store.getUint8Array("text"), Uint8Array.of(97, 98, 99, 100))
    yield* expect(store.getUint8Array("bytes"), Uint8Array.of(0, 255))
    yield* store.remove("text")
    yield* expect(Effect.forEach(["text", ""], store.has), [false, true])
  }),
  "modifies only existing keys": Effect.gen(function*() {
    const store = yield* KeyValueStore.KeyValueStore
    yield* expect(store.modify("a", () => "new"), undefined)
    yield* expect(store.has("a"), false)
    yield* store.set("a", "x")
    yield* expect(store.modify("a", (text) => `${text}y`), "xy")
    yield* expect(store.modifyUint8Array("a", (bytes) => bytes.subarray(1)), Uint8Array.of(121))
    yield* expect(store.get("a"), "eQ==")
  }),
  "lists and clears the keys that it has just written": Effect.gen(function*() {
    const store = yield* KeyValueStore.KeyValueStore
    yield* expect(store.isEmpty, true)
    for (const key of ["a/1", "a/2", "b"]) yield* store.set(key, key)
    yield* expect(Effect.map(store.keys, (keys) => keys.toSorted()), ["a/1", "a/2", "b"])
    yield* store.clearPrefix("a/")
    yield* expect(store.keys, ["b"])
    yield* store.clear
    yield* expect(store.size, 0)
  }),
  "backs a schema store": Effect.gen(function*() {
    const store = KeyValueStore.toSchemaStore(yield* KeyValueStore.KeyValueStore, Schema.Struct({ n: Schema.Int }))
    yield* store.set("a", { n: 1 })
    yield* expect(store.get("a"), Option.some({ n: 1 }))
  }),
  "expires persisted values": Effect.scoped(Effect.gen(function*() {
    const store = yield* backing("cache")
    yield* store.setMany([
      ["short", { n: 0 }, undefined],
      ["short", { n: 1 }, Duration.seconds(1)],
      ["kept", [2], undefined]
    ])
    yield* store.set("zero", { n: 3 }, Duration.zero)
    yield* expect(store.getMany(["short", "kept", "zero"]), [{ n: 1 }, [2], undefined])
    yield* Effect.sleep("1100 millis")
    yield* expect(store.getMany(["short", "kept"]), [undefined, [2]])
    yield* store.remove("kept")
    yield* expect(store.get("kept"), undefined)
  })),
  "keeps store IDs apart, even if one is a prefix of another": Effect.scoped(Effect.gen(function*() {
    const first = yield* backing("a")
    const second = yield* backing("a:b")
    yield* first.set("b:c", { n: 1 }, undefined)
    yield* second.set("c", { n: 2 }, undefined)
    yield* first.clear
    yield* expect(Effect.all([first.get("b:c"), second.get("c")]), [undefined, { n: 2 }])
  })),
  "backs a persisted cache, including its failures": Effect.gen(function*() {
    let lookups = 0
    const lookup = ({ n }: Square) =>
      Effect.suspend(() => ++lookups && n < 0 ? Effect.fail("negative") : Effect.succeed(n * n))
    for (let round = 0; round < 2; round++) {
      const cache = yield* PersistedCache.make(lookup, { storeId: "squares", timeToLive: () => "1 minute" })
      yield* expect(cache.get(new Square({ n: 3 })), 9)
      assert.isTrue(Exit.isFailure(yield* Effect.exit(cache.get(new Square({ n: -1 })))))
    }
    assert.strictEqual(lookups, 2)
  }).pipe(Effect.scoped, Effect.provide(Persistence.layer)),
  "ends a fixed window although rejected requests keep coming": Effect.gen(function*() {
    const { consume } = yield* limiter
    const take = Effect.match(consume({ key: "ada", limit: 2, window: "10 seconds" }), {
      onSuccess: () => "ok",
      onFailure: retryAfter
    })
    yield* expect(Effect.replicateEffect(Effect.tap(take, Effect.sleep("3 seconds")), 5), [
      "ok",
      "ok",
      4000,
      1000,
      "ok"
    ])
  }),
  "allows an infinite limit or window": Effect.gen(function*() {
    const { consume } = yield* limiter
    for (const algorithm of ["fixed-window", "token-bucket"] as const) {
      const take = (key: string, limit: number, window: Duration.Input) =>
        Effect.replicateEffect(Effect.delay(Effect.isSuccess(consume({ algorithm, key, limit, window })), 1000), 3)
      yield* expect(take("unlimited", Infinity, "1 minute"), [true, true, true])
      yield* expect(take("quota", 2, Duration.infinity), [true, true, false])
    }
  }),
  "spaces delayed requests by a token bucket's refill rate": Effect.gen(function*() {
    const { consume } = yield* limiter
    const take = consume({ key: "ada", limit: 2, window: "2 seconds", algorithm: "token-bucket", onExceeded: "delay" })
    const delays = Effect.replicateEffect(Effect.map(take, ({ delay }) => Duration.toMillis(delay)), 4)
    yield* expect(delays, [0, 0, 1000, 2000])
  })
}

for (
  const [name, layer, size] of [
    ["Effect's memory layers", memory, 1],
    ["SharedStores on the master", shared, 1],
    ["SharedStores on a worker", shared, 4]
  ] as const
) {
  describe(name, () => {
    for (const [behavior, test] of Object.entries(cases)) it.effect(behavior, () => runOn(layer, size, test))
  })
}

/** Makes random calls at random times, and returns their results, rounded to microseconds. */
const randomCalls = Effect.fnUntraced(function*(seed: number) {
  const random = Prng.make(seed)
  const pick = <A>(...all: ReadonlyArray<A>): A => all[Prng.below(random, all.length)] as A
  const store = yield* RateLimiter.RateLimiterStore
  const results: Array<unknown> = []
  let epoch = 0
  for (let count = 0; count < 400; count++) {
    const common = { key: "key", tokens: pick(1, 1, 2, 0.5), refillRate: Duration.millis(312.5) }
    const advice = Effect.map(
      store.adaptiveConsume({ ...common, fallbackLimit: 5, fallbackWindow: Duration.seconds(1) }),
      (found) => [found.phase, epoch = found.epoch, Duration.toMillis(found.delay).toFixed(3)]
    )
    const feedback = { ...common, epoch: pick(epoch, epoch, 0), status: pick(429, 200) }
    results.push(
      yield* pick<Effect.Effect<unknown, RateLimiter.RateLimiterError>>(
        store.fixedWindow({ ...common, limit: pick(3, 3, undefined) }),
        store.tokenBucket({ ...common, limit: 3, allowOverflow: pick(true, false) }),
        advice,
        advice,
        store.adaptiveFeedback({ ...feedback, retryAfter: pick(Duration.zero, Duration.millis(400), undefined) })
      )
    )
    yield* Effect.sleep(count % 200 === 199 ? 70_000 : pick(0, 0, 10, 50, 400))
  }
  return results
})

describe("The rate limiter's store", () => {
  for (const seed of [1, 2, 3]) {
    it.effect(`gives the same results as Effect's for random calls (seed ${seed})`, () =>
      Effect.gen(function*() {
        const expected = yield* runOn(memory, 1, randomCalls(seed))
        assert.includeMembers(expected.flat(), ["inactive", "cooldown", "learning", "learned"])
        assert.deepStrictEqual(yield* runOn(shared, 1, randomCalls(seed)), expected)
      }))
  }
})
