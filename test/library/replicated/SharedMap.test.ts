import { assert, describe, it } from "@effect/vitest"
import { Duration, Effect, identity, Metric, Option, Schema, Stream } from "effect"
import { TestClock } from "effect/testing"
import type { Handover } from "../../../src/index.ts"
import * as Metrics from "../../../src/library/replicated/Metrics.ts"
import { fill, get, increment, remove, set, size, start, Stock, transfer } from "./Fixtures.ts"

describe("a shared map", () => {
  it.effect.each([
    { startEmptyAfter: Duration.seconds(NaN), warning: "startEmptyAfter is zero" },
    { startEmptyAfter: 0, warning: "startEmptyAfter is zero" },
    { startEmptyAfter: NaN, warning: "ignored startEmptyAfter" },
    { startEmptyAfter: 1, warning: undefined }
  ])(
    "warns about a startEmptyAfter that may be a mistake: %j",
    ({ startEmptyAfter, warning }) =>
      Effect.gen(function*() {
        const { logs } = yield* start("a", { prefer: "availability", startEmptyAfter })
        assert.strictEqual(/startEmptyAfter is zero|ignored startEmptyAfter/.exec(logs.join("\n"))?.[0], warning)
      })
  )

  it.effect("shows every member its own writes, and lets it confirm another's", () =>
    Effect.gen(function*() {
      const { on } = yield* start("abcd", { prefer: "availability", replicateEvery: "1 minute" })
      for (const name of "abd") {
        const seen = yield* on(name).run(Effect.all([set("k", name), get("k"), remove("k"), get("k")]))
        assert.deepStrictEqual([seen[1], seen[3]], [name, undefined])
      }
      yield* on("b").run(set("late", "1"))
      const seen = yield* on("d").run(
        Effect.all([get("late"), Stock.use(({ update }) => update("late", identity)), get("late")])
      )
      assert.deepStrictEqual(seen, [undefined, Option.some("1"), "1"])
    }))

  it.effect("applies each update once, and starves no member", () =>
    Effect.gen(function*() {
      const { cluster, on } = yield* start("abcd")
      cluster.net.conditions.latency = [10, 10]
      const results: Array<readonly [string, number]> = []
      for (const name of "abd") {
        const record = Effect.map(increment, (count) => results.push([name, count]))
        yield* on(name).fork(Effect.repeat(Effect.delay(record, 1), { times: name === "a" ? 99 : 9 }))
      }
      yield* TestClock.adjust("3 seconds")
      assert.sameMembers(results.map(([, count]) => count), Array.from({ length: 120 }, (_, i) => i + 1))
      assert.strictEqual(results.at(-1)?.[0], "a")
    }))

  it.effect("expires an entry on every member, across a handover", () =>
    Effect.gen(function*() {
      const { on } = yield* start("abcd")
      for (const key of ["brief", "count", "cleared"]) yield* on("d").run(set(key, "1", { ttl: "2 seconds" }))
      yield* on("d").run(Effect.all([increment, set("cleared", "2")]))
      yield* on("a").run(transfer("c"))
      const read = Effect.forEach("acd", (name) => on(name).run(Effect.forEach(["brief", "count", "cleared"], get)))
      yield* TestClock.adjust(1500)
      assert.deepStrictEqual(yield* read, Array(3).fill(["1", "2", "2"]))
      yield* TestClock.adjust(600)
      assert.deepStrictEqual(yield* read, Array(3).fill([undefined, undefined, "2"]))
      for (const ttl of [0, -1, Number.NaN]) {
        assert.include((yield* on("d").run(Effect.flip(set("k", "1", { ttl })))).message, "must be a positive duration")
      }
    }))

  it.effect("streams the entries and then the changes to a worker, past a value that it cannot decode", () =>
    Effect.gen(function*() {
      const { on } = yield* start("abcd", (name) => name === "d" ? { schema: Schema.NonEmptyString } : {})
      yield* on("a").run(Effect.all([set("good", "1"), set("bad", "")]))
      yield* TestClock.adjust(200)
      const events: Array<Handover.MapEvent<string>> = []
      yield* on("d").fork(
        Stock.use(({ entries }) => Stream.runForEach(entries, (event) => Effect.sync(() => events.push(event))))
      )
      assert.strictEqual(yield* on("d").run(get("good")), "1")
      assert.include(yield* on("d").run(Effect.flip(get("bad"))), { _tag: "NoCopy", reason: "undecodable" })
      assert.strictEqual(
        (yield* on("d").run(Effect.flip(Stock.use(({ update }) => update("bad", identity)))))._tag,
        "InvalidEntry"
      )
      yield* TestClock.adjust(200)
      yield* on("d").run(set("bad", "2", { ttl: 500 }))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(
        events.map((event) => "key" in event ? `${event._tag} ${event.key}` : event._tag),
        ["Reset", "Set good", "Undecodable bad", "Synced", "Set bad", "Remove bad"]
      )
    }))

  it.effect("lists only the live entries", () =>
    Effect.gen(function*() {
      const { on } = yield* start("ab", { replicateEvery: "1 minute" })
      yield* on("a").run(Effect.all([set("removed", "1"), set("kept", "1"), set("expired", "1", { ttl: 10 })]))
      yield* on("a").run(Effect.all([remove("removed"), size, Effect.sleep(11)]))
      const listing = Stock.use(({ entries }) =>
        Stream.runCollect(Stream.takeUntil(entries, ({ _tag }) => _tag === "Synced"))
      )
      assert.deepStrictEqual(yield* on("a").run(listing), [
        { _tag: "Reset" },
        { _tag: "Set", key: "kept", value: "1" },
        { _tag: "Synced" }
      ])
    }))

  it.effect("keeps the writes made while its master was frozen, and names the key that conflicted", () =>
    Effect.gen(function*() {
      const { logs, losses, on } = yield* start("ab", { prefer: "availability", replicateEvery: "1 second" })
      yield* on("a").run(Effect.all([set("s", "1"), Effect.sleep(100), set("secret", "earlier")]))
      yield* on("a").pause
      yield* TestClock.adjust("10 seconds")
      yield* on("b").run(Effect.all([fill("key", 1000), remove("s"), set("secret", "later")]))
      yield* on("a").resume
      const seen = yield* on("a").run(Effect.all([set("resumed", "1"), get("s"), get("secret"), size]))
      assert.deepStrictEqual(seen.slice(1), [undefined, "later", 1002])
      assert.deepInclude(losses.at(-1), { reason: "conflict", keys: ["secret"], count: 1 })
      assert.notInclude(logs.join(), "secret")
    }))

  it.effect("reports its size, its lag and a loss at shutdown", () =>
    Effect.gen(function*() {
      const { losses, on } = yield* start("a")
      yield* on("a").run(fill("key", 3))
      yield* TestClock.adjust("1500 millis")
      yield* on("a").stop
      const valueOf = (gauge: Metric.Gauge<number>) =>
        Effect.map(Metric.value(Metric.withAttributes(gauge, { state: "Stock" })), ({ value }) => value)
      assert.deepStrictEqual([yield* valueOf(Metrics.entries), yield* valueOf(Metrics.size)], [3, 39])
      assert.isBelow(yield* valueOf(Metrics.lag), 1000)
      assert.strictEqual(
        (yield* Metric.value(Metric.withAttributes(Metrics.losses, { state: "Stock", reason: "shutdown" }))).count,
        1
      )
      assert.deepStrictEqual(losses.map(({ reason }) => reason), ["shutdown"])
    }).pipe(Effect.provideService(Metric.MetricRegistry, new Map())))

  it.effect("rejects options that cannot work", () =>
    Effect.gen(function*() {
      for (
        const [options, cause] of [
          [{ prefer: "available" as never }, `or "availability"`],
          [{ maxStaleness: 10 }, "1 second"]
        ] as const
      ) {
        assert.include(String(yield* Effect.catchDefect(start("a", options), Effect.succeed)), cause)
      }
    }))
})
