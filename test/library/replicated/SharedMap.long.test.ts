import { assert, describe, it } from "@effect/vitest"
import { Context, Effect, Layer, Logger, Schema } from "effect"
import { TestClock } from "effect/testing"
import { Handover, Member, Membership, Roles } from "../../../src/index.ts"
import { TestCluster } from "../../../src/testing/index.ts"
import { fill, get, remove, set, size, start, Stock, transfer } from "./Fixtures.ts"

const failure = (call: Effect.Effect<unknown, Error, Stock>) => Effect.flip(Effect.asVoid(call))
const quiet = Effect.provide(Logger.layer([]))

describe("a deploy", () => {
  it.effect("keeps 25 MB on 10 Mbit/s links when the old members stop together", () =>
    Effect.gen(function*() {
      const { add, cluster, losses, on } = yield* start("abc")
      yield* on("a").run(fill("key", 2500, "x".repeat(10_000)))
      yield* TestClock.adjust("2 seconds")
      cluster.net.conditions.bandwidth = 1_250_000
      yield* add("xyz")
      assert.isFalse(yield* on("x").run(Stock.use(({ isReady }) => isReady)))
      yield* Effect.forEach("abc", (name) => on(name).stop, { concurrency: "unbounded" })
      assert.deepStrictEqual([yield* on("x").run(size), losses], [2500, []])
    }))

  it.effect("can add a map beside function nodes that do not provide it", () =>
    Effect.gen(function*() {
      const map = Handover.layerMap(Stock, { schema: Schema.String })
      const cluster = yield* TestCluster.makeNodes({ layer: ({ name }) => name === "c" ? map : Layer.empty as never })
      const [a] = yield* Effect.tap(cluster.startAll(["a", "b"]), TestClock.adjust("5 seconds"))
      const c = yield* cluster.start("c")
      yield* c.run(set("k", "1"))
      yield* Effect.andThen(c.stop, a.stop)
      assert.strictEqual(yield* (yield* cluster.start("c")).run(get("k")), "1")
    }).pipe(quiet))

  it.effect("hands a value to a member that provides it, and keeps the fields that this one does not know", () =>
    Effect.gen(function*() {
      class User extends Context.Service<User, Handover.SharedState<{ n: number; mfa?: boolean }>>()("User") {}
      const narrow = Schema.Struct({ n: Schema.Int })
      const wide = Schema.Struct({ ...narrow.fields, mfa: Schema.optionalKey(Schema.Boolean) })
      const cluster = yield* TestCluster.make({
        layer: ({ name }) => {
          const user = Handover.layerState(User, { schema: name === "a" ? wide : narrow, initial: { n: 0 } })
          return Layer.provideMerge("ad".includes(name) ? user : Layer.empty as never, Roles.layer)
        }
      })
      const [a, , , d] = yield* Effect.tap(cluster.startAll(["a", "b", "c", "d"]), TestClock.adjust("5 seconds"))
      yield* a.run(User.use(({ update }) => update(() => ({ n: 1, mfa: true }))))
      yield* a.stop
      for (const _ of [1, 2]) {
        yield* d.run(Effect.delay(User.use(({ update }) => update(({ n }) => ({ n: n + 1 }))), "2 seconds"))
      }
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual(yield* (yield* cluster.start("a")).run(User.use(({ read }) => read)), { n: 3, mfa: true })
    }).pipe(quiet))

  it.effect("reports no conflict for a replica that was frozen through 70 handovers", () =>
    Effect.gen(function*() {
      const { losses, on } = yield* start("abc")
      yield* on("a").run(Effect.andThen(set("k", "first"), Effect.sleep(300)))
      yield* on("c").pause
      for (let i = 0; i < 70; i++) {
        yield* on("ab"[i % 2] ?? "").run(Effect.andThen(set("k", `${i}`), transfer("ba"[i % 2] ?? "")))
      }
      yield* on("c").resume
      yield* TestClock.adjust("15 seconds")
      assert.deepStrictEqual([yield* on("c").run(get("k")), losses], ["69", []])
    }))
})

describe("a partition", () => {
  it.effect("fails the reads of a worker that is cut off, until the holders are forgotten", () =>
    Effect.gen(function*() {
      const { cluster, logs, losses, on } = yield* start("abcd", { prefer: "availability" })
      yield* on("d").run(Effect.andThen(set("k", "1"), Effect.delay(get("k"), 300)))
      yield* cluster.partition([on("d")], [on("a"), on("b"), on("c")])
      yield* TestClock.adjust("1 minute")
      for (const call of [get("k"), set("k", "2")]) {
        const error = yield* on("d").run(failure(call))
        assert.match(error.message, /members that cannot be reached \(a, b, c\)/)
      }
      assert.match(logs.join("\n"), /cannot be reached.*`Membership.forget`.*`startEmptyAfter`/)
      for (const name of "abc") yield* on("d").run(Membership.Membership.use(({ forget }) => forget(Member.id(name))))
      assert.isUndefined(yield* on("d").run(get("k")))
      assert.strictEqual(losses.at(-1)?.reason, "reset")
    }))

  it.effect("keeps a replica current through another replica when it cannot reach the master", () =>
    Effect.gen(function*() {
      const { cluster, on } = yield* start("abcde")
      yield* on("a").run(Effect.andThen(set("s", "1"), Effect.sleep(300)))
      yield* cluster.partition([on("a")], [on("c")])
      yield* on("e").run(remove("s"))
      yield* TestClock.adjust("6 seconds")
      assert.deepStrictEqual(yield* Effect.forEach("cde", (name) => on(name).run(get("s"))), [
        undefined,
        undefined,
        undefined
      ])
    }))

  it.effect("stops the writes and reads of the smaller side, and names the cause", () =>
    Effect.gen(function*() {
      const { cluster, on } = yield* start("abc")
      yield* on("a").run(Effect.andThen(set("k", "1"), Effect.sleep(300)))
      yield* cluster.partition([on("a")], [on("b"), on("c")])
      yield* TestClock.adjust("5 seconds")
      for (const call of [set("k", "a"), get("k")]) {
        assert.include((yield* on("a").run(failure(call))).message, "is waiting for b, c")
      }
      yield* on("c").run(set("k", "c"))
      yield* cluster.heal
      yield* TestClock.adjust("20 seconds")
      assert.strictEqual(yield* on("a").run(get("k")), "c")
    }))

  it.effect("does not start on a member whose seeds are down", () =>
    Effect.gen(function*() {
      const waiting = yield* start("b")
      assert.include((yield* waiting.on("b").run(Effect.flip(get("k")))).message, "none of its seeds has responded")
    }))

  it.effect("keeps every key of a map that a merge takes past its size limit", () =>
    Effect.gen(function*() {
      const { cluster, logs, on } = yield* start("ab", { prefer: "availability" })
      yield* on("a").run(Effect.andThen(set("small", "1"), Effect.sleep(300)))
      yield* cluster.partition([on("a")], [on("b")])
      yield* TestClock.adjust("15 seconds")
      const large = "x".repeat(2 ** 20 - 100)
      yield* on("a").run(fill("left", 250, large))
      yield* on("b").run(fill("right", 10, large))
      yield* on("b").run(Effect.sleep(200))
      yield* cluster.heal
      while (!logs.some((line) => line.includes("a merge left a map over its size limit"))) yield* TestClock.adjust(20)
      yield* on("b").kill
      assert.deepStrictEqual(
        [yield* on("a").run(get("small")), (yield* on("a").run(get("right 9")))?.length],
        ["1", large.length]
      )
      assert.include((yield* on("a").run(Effect.flip(set("more", "1")))).message, "larger than 256 MiB")
      yield* on("a").run(Effect.andThen(Effect.forEach(Array(10).keys(), (i) => remove(`left ${i}`)), set("more", "1")))
    }))
})
