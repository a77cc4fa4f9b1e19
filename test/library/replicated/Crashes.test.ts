import { assert, describe, it } from "@effect/vitest"
import { Effect, Fiber, identity, Option } from "effect"
import { TestClock } from "effect/testing"
import { get, increment, remove, set, size, start, Stock } from "./Fixtures.ts"

const confirm = (key: string) => Stock.use(({ update }) => update(key, identity))
/** Only the first write of a test is copied. */
const slow = { prefer: "availability", replicateEvery: "1 minute" } as const

describe("a map whose master crashes", () => {
  for (const [writer, next] of [["b", "b"], ["d", "b"], ["c", "d"]] as const) {
    it.effect(`continues on ${next} from the updates that ${writer} made`, () =>
      Effect.gen(function*() {
        const { losses, on } = yield* start("abcd", slow)
        yield* on(writer).run(Effect.replicateEffect(increment, 5))
        yield* on("a").kill
        yield* TestClock.adjust(20)
        assert.deepStrictEqual(yield* on(next).run(Effect.replicateEffect(increment, 2)), [6, 7])
        assert.deepStrictEqual(losses.map(({ reason }) => reason), ["failover"])
      }))
  }

  for (const writer of ["c", "e"]) {
    it.effect(`counts the wait for a new master against a lifetime that ${writer} restores`, () =>
      Effect.gen(function*() {
        const { on } = yield* start("abcde", slow)
        yield* on("a").run(Effect.andThen(set("copied", "1"), Effect.sleep(100)))
        yield* on(writer).run(set("k", "1", { ttl: "12 seconds" }))
        yield* Effect.all([on("a").vanish, on("b").vanish, TestClock.adjust(11_800)])
        assert.strictEqual(yield* on("c").run(get("k")), "1")
        yield* TestClock.adjust(300)
        assert.isUndefined(yield* on("c").run(get("k")))
      }))
  }

  it.effect("names the key if a member's updates arrive too late", () =>
    Effect.gen(function*() {
      const { losses, on } = yield* start("abcde", slow)
      yield* on("e").run(Effect.replicateEffect(increment, 5))
      yield* Effect.andThen(on("e").pause, on("a").kill)
      yield* TestClock.adjust(20)
      assert.strictEqual(yield* on("b").run(increment), 2)
      yield* Effect.andThen(on("e").resume, TestClock.adjust("3 seconds"))
      assert.deepInclude(losses.at(-1), { reason: "conflict", keys: ["count"] })
    }))

  it.effect("reports a late write of an equal value only if it is an update", () =>
    Effect.gen(function*() {
      const { losses, on } = yield* start("abcde", slow)
      const write = Effect.andThen(set("k", "same"), increment)
      yield* on("a").run(Effect.andThen(increment, Effect.sleep(100)))
      assert.strictEqual(yield* on("e").run(write), 2)
      yield* Effect.andThen(on("e").pause, on("a").kill)
      yield* TestClock.adjust(20)
      assert.strictEqual(yield* on("b").run(write), 2)
      yield* Effect.andThen(on("e").resume, TestClock.adjust("3 seconds"))
      assert.deepStrictEqual(losses.flatMap(({ keys }) => keys ?? []), ["count"])
    }))

  it.effect("does not bring back a key that a member had only read", () =>
    Effect.gen(function*() {
      const { cluster, losses, on } = yield* start("abcd", { prefer: "availability" })
      yield* on("a").run(Effect.andThen(set("token", "1"), Effect.sleep(300)))
      yield* cluster.partition([on("a"), on("b")], [on("c"), on("d")])
      yield* TestClock.adjust("20 seconds")
      yield* on("c").run(remove("token"))
      yield* on("b").run(Effect.all([set("x", "1"), set("y", "1"), confirm("token")]))
      yield* Effect.all([on("a").kill, cluster.heal, TestClock.adjust("30 seconds")])
      assert.deepStrictEqual(yield* on("b").run(Effect.forEach(["token", "x", "y"], get)), [undefined, "1", "1"])
      assert.notInclude(losses.map(({ reason }) => reason), "conflict")
    }))

  it.effect("repeats a read that was in flight", () =>
    Effect.gen(function*() {
      const { cluster, on } = yield* start("abc")
      yield* on("c").run(Effect.andThen(set("k", "1"), Effect.sleep(300)))
      cluster.net.conditions.latency = [10, 10]
      const reading = yield* on("c").fork(confirm("k"))
      yield* Effect.all([TestClock.adjust(5), on("a").kill, TestClock.adjust("3 seconds")])
      assert.deepStrictEqual(yield* Fiber.join(reading), Option.some("1"))
    }))

  it.effect("reports a loss before a member's reads go back", () =>
    Effect.gen(function*() {
      const { losses, on } = yield* start("abc", slow)
      yield* on("a").run(Effect.all([set("k", "copied"), Effect.sleep(100), set("k", "lost")]))
      yield* on("c").run(confirm("k"))
      assert.strictEqual(yield* on("c").run(get("k")), "lost")
      yield* Effect.andThen(on("a").kill, TestClock.adjust("3 seconds"))
      assert.strictEqual(yield* on("c").run(get("k")), "copied")
      assert.match(losses.at(-1)?.message ?? "", /lacks updates that this member has read/)
    }))
})

describe("the copies of a map", () => {
  const holders = Effect.fnUntraced(function*(...[names, options]: Parameters<typeof start>) {
    const { logs, on } = yield* start(names, options)
    yield* on("a").run(Effect.andThen(set("k", "1"), Effect.sleep("20 seconds")))
    const found = yield* Effect.filter(names, (name) => Effect.map(on(name).run(size), (count) => count === 1))
    return { holders: found.join(""), logs: logs.join("\n") }
  })

  it.effect("cover each zone", () =>
    Effect.map(holders("abcdef", { spreadBy: "zone" }), (found) => {
      assert.strictEqual(found.holders, "abce")
      assert.notInclude(found.logs, "spread by")
    }))

  it.effect("are not spread by a tag that the members lack, with a warning", () =>
    Effect.map(holders("abcd", { spreadBy: "rack" }), (found) => {
      assert.strictEqual(found.holders, "abc")
      assert.match(found.logs, /WARN.*is spread by the tag .*rack.*, which d does not have/)
    }))
})
