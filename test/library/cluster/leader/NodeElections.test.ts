import { assert, describe, it } from "@effect/vitest"
import { Context, Effect, Layer, Logger, Schema } from "effect"
import { TestClock } from "effect/testing"
import { Handover, Leader, Roles } from "../../../../src/index.ts"
import { TestCluster } from "../../../../src/testing/index.ts"

class Count extends Context.Service<Count, Handover.State<number>>()("Count") {}

const quiet = Effect.provide(Logger.layer([]))

/** Runs `work` on the master of three members that share one seed, and records each term. */
const begin = Effect.fnUntraced(
  function*(work: (name: string) => Effect.Effect<unknown, string | Handover.InDoubt | Handover.NotMaster, Count>) {
    const terms: Array<{ readonly name: string; readonly fence: number }> = []
    const cluster = yield* TestCluster.make({
      seeds: ["a"],
      layer: ({ name }) =>
        Leader.layerRun(
          "job",
          ({ fence }) => Effect.andThen(Effect.sync(() => terms.push({ name, fence })), work(name))
        )
          .pipe(
            Layer.provide(Leader.layerNode),
            Layer.provideMerge(Handover.layerState(Count, { schema: Schema.Int, initial: 0 })),
            Layer.provideMerge(Roles.layer)
          )
    })
    const start = Effect.forEach(
      ["a", "b", "c"],
      (name) => Effect.tap(cluster.start(name), TestClock.adjust("2 seconds"))
    )
    const assertIncreasing = () => terms.forEach(({ fence }, i) => assert.isAbove(fence, terms[i - 1]?.fence ?? 0))
    return { assertIncreasing, start, terms }
  }
)

describe("Leader.layerNode on Roles.layer", () => {
  for (const [clock, time] of [["the test clock's start", 0], ["a real date", Date.UTC(2030, 0)]] as const) {
    for (const how of ["stop", "kill"] as const) {
      it.effect(`raises the fence after every member restarts (${how}, from ${clock})`, () =>
        Effect.gen(function*() {
          yield* TestClock.setTime(time)
          const { assertIncreasing, start, terms } = yield* begin(() => Effect.void)
          for (const downtime of ["10 minutes", "1 second", 0] as const) {
            for (const member of yield* start) yield* Effect.andThen(member[how], TestClock.adjust("1 second"))
            yield* TestClock.adjust(downtime)
          }
          assert.lengthOf(terms.filter(({ name }) => name === "a"), 3)
          assertIncreasing()
        }).pipe(quiet))
    }
  }

  it.effect("passes failing work on until it reaches a member where it succeeds, along with the state", () =>
    Effect.gen(function*() {
      const { assertIncreasing, start, terms } = yield* begin((name) =>
        Effect.gen(function*() {
          yield* (yield* Count).update((count) => count + 1)
          if (name !== "c") return yield* Effect.delay(Effect.fail("broken here"), "6 seconds")
        })
      )
      const [, , c] = yield* start
      yield* TestClock.adjust("30 seconds")
      assert.deepStrictEqual(terms.map(({ name }) => name), ["a", "b", "c"])
      assert.strictEqual(yield* c?.run(Count.use(({ get }) => get)) ?? Effect.void, 3)
      assertIncreasing()
    }).pipe(quiet))

  for (const isShared of [true, false]) {
    it.effect(`lets healthy work finish beside failing work, with ${isShared ? "one layer" : "two layers"}`, () =>
      Effect.gen(function*() {
        const seen = { failures: 0, starts: 0, finishes: 0 }
        const note = (event: keyof typeof seen) => Effect.sync(() => seen[event]++)
        const jobs = [
          Leader.layerRun("sync", Effect.andThen(note("failures"), Effect.fail("the backend is down"))),
          Leader.layerRun("report", Effect.andThen(note("starts"), Effect.delay(note("finishes"), "20 seconds")))
        ].map(Layer.provide(isShared ? Leader.layerNode : Layer.fresh(Leader.layerNode)))
        const layer = Layer.provideMerge(Layer.mergeAll(Layer.empty, ...jobs), Roles.layer)
        yield* (yield* TestCluster.make({ layer })).startAll(["a", "b", "c"])
        yield* TestClock.adjust("30 seconds")
        assert.deepStrictEqual([seen.starts, seen.finishes], [1, 1])
        assert.isAbove(seen.failures, 3)
      }).pipe(quiet))
  }

  it.effect("backs off when the work fails everywhere", () =>
    Effect.gen(function*() {
      const { start, terms } = yield* begin(() => Effect.fail("broken"))
      yield* start
      yield* TestClock.adjust("1 minute")
      assert.sameMembers([...new Set(terms.map(({ name }) => name))], ["a", "b", "c"])
      assert.isAtMost(terms.length, 3 * 7) // each member waits 1, 2, 4, 8, 16 and 32 seconds
    }).pipe(quiet))
})

describe("Leader.layerNodeWith({ moveFailingWork: true })", () => {
  /** Starts three members with a healthy job and `sync`. `masters` records the terms of the healthy job. */
  const beginWith = Effect.fnUntraced(function*(sync: (name: string) => Effect.Effect<void, string>) {
    const masters: Array<string> = []
    const cluster = yield* TestCluster.make({
      seeds: ["a"],
      layer: ({ name }) =>
        Layer.merge(
          Leader.layerRun("sync", sync(name)),
          Leader.layerRun("watch", Effect.sync(() => masters.push(name)))
        ).pipe(Layer.provide(Leader.layerNodeWith({ moveFailingWork: true })), Layer.provide(Roles.layer))
    })
    const start = (name: string) => Effect.tap(cluster.start(name), TestClock.adjust("1 second"))
    const members = [yield* start("a"), yield* start("b"), yield* start("c")] as const
    yield* TestClock.adjust("1 minute")
    return { cluster, masters, members }
  })
  const failsExceptOn = (healthy: string) => (name: string) => name === healthy ? Effect.void : Effect.fail("disk full")

  it.effect("moves the role to the first member where the work succeeds", () =>
    Effect.gen(function*() {
      const { masters } = yield* beginWith(failsExceptOn("c"))
      assert.deepStrictEqual(masters, ["a", "b", "c"])
    }).pipe(quiet))

  it.effect("stops after one tour if the work fails everywhere, and then tries only a new member", () =>
    Effect.gen(function*() {
      const { cluster, masters } = yield* beginWith(failsExceptOn("d"))
      yield* TestClock.adjust("2 minutes")
      assert.deepStrictEqual(masters, ["a", "b", "c", "a"])
      yield* cluster.start("d")
      yield* TestClock.adjust("70 seconds")
      assert.deepStrictEqual(masters, ["a", "b", "c", "a", "d"])
    }).pipe(quiet))

  it.effect("moves the role again after the healthy member crashes", () =>
    Effect.gen(function*() {
      const { masters, members: [, b] } = yield* beginWith((name) => name === "a" ? Effect.fail("broken") : Effect.void)
      yield* b.kill
      yield* TestClock.adjust("1 minute")
      assert.deepStrictEqual(masters, ["a", "b", "a", "c"])
    }).pipe(quiet))

  it.effect("gives a member another turn once it has kept the role for five minutes", () =>
    Effect.gen(function*() {
      let healthy = "b"
      const watch = (name: string) => Effect.suspend(() => Effect.delay(failsExceptOn(healthy)(name), "2 seconds"))
      const { masters } = yield* beginWith((name) => Effect.forever(watch(name)))
      yield* TestClock.adjust("5 minutes")
      healthy = "none"
      yield* TestClock.adjust("20 seconds")
      healthy = "b"
      yield* TestClock.adjust("90 seconds")
      assert.deepStrictEqual(masters, ["a", "b", "c", "a", "b"])
    }).pipe(quiet))

  it.effect("moves the role at once if the only work fails and is not retried", () =>
    Effect.gen(function*() {
      const leaders: Array<string> = []
      const layer = Layer.provide(Leader.layerNodeWith({ moveFailingWork: true }), Roles.layer)
      const cluster = yield* TestCluster.make({ seeds: ["a"], layer })
      for (const name of ["a", "b"]) {
        const work = Effect.andThen(Effect.sync(() => leaders.push(name)), Effect.delay(failsExceptOn("b")(name), 5000))
        yield* (yield* cluster.start(name)).fork(Leader.run("sync", work))
        yield* TestClock.adjust("1 second")
      }
      yield* TestClock.adjust("10 seconds")
      assert.deepStrictEqual(leaders, ["a", "b"])
    }).pipe(quiet))

  it.effect("keeps the role through two failures", () =>
    Effect.gen(function*() {
      let failures = 2
      const { masters } = yield* beginWith(() =>
        Effect.suspend(() => failures-- > 0 ? Effect.fail("timeout") : Effect.void)
      )
      assert.isBelow(failures, 0)
      assert.deepStrictEqual(masters, ["a"])
    }).pipe(quiet))
})
