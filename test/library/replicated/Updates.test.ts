import { assert, describe, it } from "@effect/vitest"
import { Clock, Duration, Effect, Fiber, identity, Option, Schema, SchemaGetter } from "effect"
import { TestClock } from "effect/testing"
import { SharedMap } from "../../../src/index.ts"
import { get, increment, remove, set, start, Stock } from "./Fixtures.ts"

const transact = <B>(
  key: string,
  f: (entry: Option.Option<SharedMap.Entry<string>>) => readonly [B, SharedMap.Action<string>]
) => Stock.use(({ transact }) => transact(key, f))
const acquire = (name: string) =>
  transact(
    "job",
    (entry) => Option.isSome(entry) ? [false, SharedMap.keep] : [true, SharedMap.set(name, { ttl: 10_000 })]
  )
const secondsLeft = (key: string) =>
  transact(key, (entry) => [
    Option.getOrUndefined(Option.map(entry, ({ ttl }) => Math.round(Duration.toSeconds(ttl)))),
    SharedMap.keep
  ])
const timed = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.gen(function*() {
    const began = yield* Clock.currentTimeMillis
    yield* effect
    return (yield* Clock.currentTimeMillis) - began
  })

describe("the updates of a shared map", () => {
  it.effect("let a lease expire while other members try to take it", () =>
    Effect.gen(function*() {
      const { on } = yield* start("abcd")
      assert.isTrue(yield* on("c").run(acquire("c")))
      const attempts = yield* on("d").run(Effect.replicateEffect(Effect.delay(acquire("d"), "3 seconds"), 5))
      assert.deepStrictEqual(attempts, [false, false, false, true, false])
      assert.strictEqual(yield* on("a").run(secondsLeft("job")), 7)
    }))

  it.effect("keep, replace or remove a lifetime, also within one batch", () =>
    Effect.gen(function*() {
      const { on } = yield* start("ab")
      const brief = SharedMap.set("1", { ttl: "5 seconds" })
      const cases = [
        [[SharedMap.set("2")], 60],
        [[brief, SharedMap.set("2"), SharedMap.keep], 5],
        [[SharedMap.set("1", { ttl: Duration.infinity })], Infinity],
        [[SharedMap.remove, SharedMap.set("1")], Infinity],
        [[brief, SharedMap.remove], undefined]
      ] as const
      for (const [actions, expected] of cases) {
        yield* on("b").run(set("k", "1", { ttl: "1 minute" }))
        const calls = [...actions.map((action) => transact("k", () => [undefined, action])), secondsLeft("k")]
        assert.strictEqual((yield* on("b").run(Effect.all(calls, { concurrency: "unbounded" }))).at(-1), expected)
        assert.strictEqual(yield* on("a").run(secondsLeft("k")), expected)
      }
    }))

  it.effect("notice a renewal that left the value unchanged", () =>
    Effect.gen(function*() {
      const { on } = yield* start("ab", { replicateEvery: "1 minute" })
      yield* on("b").run(set("job", "a", { ttl: "2 seconds" }))
      yield* on("a").run(set("job", "a", { ttl: "30 seconds" }))
      assert.strictEqual(yield* on("b").run(secondsLeft("job")), 30)
    }))

  it.effect("share a round trip, and fail only the calls that are invalid", () =>
    Effect.gen(function*() {
      const { cluster, on } = yield* start("ab", { schema: Schema.NonEmptyString })
      cluster.net.conditions.latency = [10, 10]
      const invalid = [
        transact("count", () => [0, SharedMap.set("")]),
        transact("count", () => [0, SharedMap.set("1", { ttl: 0 })]),
        transact("count", () => JSON.parse("{") as never)
      ].map((call: Effect.Effect<unknown, Error, Stock>) => Effect.map(Effect.flip(Effect.asVoid(call)), String))
      const calls = [increment, ...invalid, ...Array<typeof increment>(99).fill(increment)]
      const began = yield* Clock.currentTimeMillis
      const [first, ...rest] = yield* on("b").run(Effect.all(calls, { concurrency: "unbounded" }))
      assert.isBelow((yield* Clock.currentTimeMillis) - began, 200)
      assert.match(
        rest.slice(0, 3).join("\n"),
        /^InvalidEntry.*length.*\n.*positive duration\n.*failed with SyntaxError/
      )
      assert.deepStrictEqual([first, ...rest.slice(3)], Array.from({ length: 100 }, (_, i) => i + 1))
    }))

  it.effect("split a batch that takes long to run, so that it does not lose its turn", () =>
    Effect.gen(function*() {
      const slow = Schema.String.pipe(Schema.decode({
        decode: SchemaGetter.checkEffect(() => Effect.as(Effect.sleep(10), true)),
        encode: SchemaGetter.passthrough()
      }))
      const { on } = yield* start("ab", { schema: slow })
      yield* on("a").fork(Effect.forever(Effect.delay(increment, 200)))
      const counts = yield* on("b").run(Effect.replicateEffect(increment, 200, { concurrency: "unbounded" }))
      assert.strictEqual(new Set(counts).size, 200)
    }))

  it.effect("pass on the value that their function threw", () =>
    Effect.gen(function*() {
      const { on } = yield* start("ab")
      for (const thrown of [new RangeError("sold out"), Object.create(null) as object]) {
        const refuse = (): never => {
          throw thrown
        }
        const aborted = Stock.use(({ update }) => update("count", refuse)).pipe(Effect.catchDefect(Effect.succeed))
        const [defect, count] = yield* on("b").run(Effect.all([aborted, increment], { concurrency: 2 }))
        assert.strictEqual(defect, thrown)
        assert.isAbove(count, 0)
        const error = yield* on("b").run(Effect.flip(Effect.asVoid(transact("count", refuse))))
        assert.strictEqual(error._tag, "InvalidEntry")
        assert.strictEqual(error.cause, thrown)
      }
    }))

  it.effect("reject a key that is too long, even if they store nothing", () =>
    Effect.gen(function*() {
      const { on } = yield* start("ab")
      const key = "k".repeat(1024 * 1024 + 1)
      for (const call of [Effect.asVoid(Stock.use(({ update }) => update(key, identity))), secondsLeft(key)]) {
        assert.match(String(yield* on("b").run(Effect.flip(Effect.asVoid(call)))), /^InvalidEntry.*limited to 1 MiB/)
      }
    }))

  it.effect("change nothing if an untyped function returns the wrong shape", () =>
    Effect.gen(function*() {
      const { on } = yield* start("ab")
      yield* on("b").run(set("k", "1"))
      const calls = [
        ...["2", Promise.resolve(Option.none())].map((wrong) =>
          Stock.use(({ update }) => update("k", () => wrong as never))
        ),
        ...[[0, Option.some("2")], [0, "2"], [0], undefined].map((wrong) => transact("k", () => wrong as never))
      ]
      for (const call of calls) {
        assert.match(String(yield* on("b").run(Effect.flip(Effect.asVoid(call)))), /^InvalidEntry.*must return/)
      }
      assert.strictEqual(yield* on("a").run(get("k")), "1")
    }))

  it.effect("read in one round trip while another member keeps setting the key", () =>
    Effect.gen(function*() {
      const { cluster, on } = yield* start("abc")
      cluster.net.conditions.latency = [10, 10]
      yield* on("c").run(set("connected", "1"))
      let n = 0
      yield* on("a").fork(Effect.forever(Effect.delay(Effect.suspend(() => set("k", String(++n))), 5)))
      yield* TestClock.adjust(300)
      const before = n
      const read = Effect.tap(
        Stock.use(({ update }) => update("k", identity)),
        (value) =>
          Effect.map(get("k"), (later) => {
            assert.isAtLeast(Number(Option.getOrThrow(value)), before)
            assert.isAtLeast(Number(later), Number(Option.getOrThrow(value)))
          })
      )
      assert.isBelow(yield* on("c").run(timed(read)), 40)
    }))

  it.effect("read more large values at once than fit in one response", () =>
    Effect.gen(function*() {
      const { on } = yield* start("abcd")
      const keys = Array.from({ length: 20 }, (_, i) => `key ${i}`)
      yield* on("a").run(Effect.forEach(keys, (key) => set(key, key.padEnd(1_000_000))))
      const read = (key: string) =>
        Stock.use(({ update }) => Effect.map(update(key, identity), (value) => Option.getOrThrow(value).trim()))
      assert.deepStrictEqual(yield* on("d").run(Effect.forEach(keys, read, { concurrency: "unbounded" })), keys)
    }))

  it.effect("do not count a wait for the master against a lifetime", () =>
    Effect.gen(function*() {
      const { on } = yield* start("ab", { prefer: "availability", replicateEvery: "1 minute" })
      for (const action of [SharedMap.keep, SharedMap.set("2")]) {
        yield* on("a").run(set("k", "1", { ttl: 10_000 }))
        yield* on("a").pause
        const seeing = yield* on("b").fork(
          transact("k", (entry) => [
            Option.getOrUndefined(Option.map(entry, ({ ttl }) => Duration.toMillis(ttl))),
            action
          ])
        )
        yield* TestClock.adjust(600)
        yield* Effect.andThen(on("a").resume, TestClock.adjust(100))
        assert.closeTo((yield* Fiber.join(seeing)) ?? 0, 9400, 100)
      }
    }))

  it.effect("restore an explicit removal of a key that the crashed master had removed too", () =>
    Effect.gen(function*() {
      const { on } = yield* start("abc", { replicateEvery: "1 minute" })
      yield* on("a").run(Effect.all([set("k", "1"), Effect.sleep(100), remove("k")]))
      yield* on("c").run(transact("k", () => [undefined, SharedMap.remove]))
      yield* Effect.andThen(on("a").kill, TestClock.adjust("3 seconds"))
      assert.isUndefined(yield* on("b").run(get("k")))
    }))

  it.effect("restore a batch whose changes cancel out", () =>
    Effect.gen(function*() {
      const { on } = yield* start("abc", { replicateEvery: "1 minute" })
      yield* on("a").run(Effect.all([set("k", "copied"), Effect.sleep(100), set("k", "last")]))
      const updates = ["first", "last"].map((value) => Stock.use(({ update }) => update("k", () => Option.some(value))))
      yield* on("c").run(Effect.all(updates, { concurrency: 2 }))
      yield* Effect.andThen(on("a").kill, TestClock.adjust("3 seconds"))
      assert.strictEqual(yield* on("b").run(get("k")), "last")
    }))

  it.effect("give up their turn if they fail, decline or are interrupted", () =>
    Effect.gen(function*() {
      const { cluster, on } = yield* start("abcd", { schema: Schema.NonEmptyString, replicateEvery: "1 minute" })
      cluster.net.conditions.latency = [10, 10]
      const endings: ReadonlyArray<Effect.Effect<unknown, Error, Stock>> = [
        Effect.ignore(transact("count", () => [0, SharedMap.set("")])),
        secondsLeft("count"),
        Effect.timeoutOption(increment, 5)
      ]
      for (const ending of endings) {
        yield* on("b").run(increment)
        yield* on("d").run(ending)
        yield* TestClock.adjust(20)
        assert.isBelow(yield* on("b").run(timed(increment)), 150)
      }
      assert.strictEqual(yield* on("a").run(get("count")), "6")
    }))

  it.effect("leave out a call that was interrupted while its batch waited for the master", () =>
    Effect.gen(function*() {
      const { on } = yield* start("abc")
      yield* on("a").run(increment)
      yield* Effect.forEach("bc", (name) => on(name).pause)
      yield* TestClock.adjust(2600)
      const both = Effect.all([Effect.timeoutOption(increment, 50), increment], { concurrency: 2 })
      const waiting = yield* on("a").fork(both)
      yield* TestClock.adjust(100)
      yield* Effect.forEach("bc", (name) => on(name).resume)
      yield* TestClock.adjust("3 seconds")
      assert.deepStrictEqual(yield* Fiber.join(waiting), [Option.none(), 2])
    }))
})
