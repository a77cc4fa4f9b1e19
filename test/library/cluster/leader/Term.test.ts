/** A leader's work, with its fibers and resources, lasts exactly as long as its term. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import * as Leader from "../../../../src/library/cluster/Leader.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

const voters = () => Leader.layerVoters({ voters: ["a", "b", "c"] })

/** Starts three members and waits until one leads. */
const start = Effect.fnUntraced(function*(
  work: (name: string, term: Leader.ActiveTerm) => Effect.Effect<unknown, string, Scope.Scope>,
  leader: typeof voters = voters
) {
  const cluster = yield* TestCluster.make({
    layer: ({ name }) => Layer.provide(Leader.layerRun("job", (term) => work(name, term)), leader())
  })
  const [a, b, c] = yield* cluster.startAll(["a", "b", "c"])
  yield* TestClock.adjust("8 seconds")
  return { cluster, a, b, c }
})

const resource = (events: Array<string>, name: string) =>
  Effect.acquireRelease(
    Effect.sync(() => events.push(`acquire ${name}`)),
    () => Effect.sync(() => events.push(`release ${name}`))
  )

describe("A leader's term", () => {
  it.effect("stops scoped fibers and releases resources before the next term starts", () =>
    Effect.gen(function*() {
      const events: Array<string> = []
      const ticking = new Set<string>()
      const { a, b, c, cluster } = yield* start((name) =>
        Effect.andThen(
          resource(events, name),
          Effect.sync(() => ticking.add(name)).pipe(Effect.delay("1 second"), Effect.forever, Effect.forkScoped)
        )
      )
      assert.deepStrictEqual([events, [...ticking]], [["acquire a"], ["a"]])
      yield* cluster.partition([a], [b, c])
      yield* TestClock.adjust("10 seconds")
      yield* cluster.heal
      ticking.clear()
      yield* TestClock.adjust("10 seconds")
      assert.deepStrictEqual([events, [...ticking]], [["acquire a", "release a", "acquire b"], ["b"]])
      yield* b.stop
      assert.strictEqual(events[3], "release b")
    }))

  for (const [how, end] of [["fails", Effect.fail("broken")], ["interrupts itself", Effect.interrupt]] as const) {
    it.effect(`releases resources and restarts work that ${how}`, () =>
      Effect.gen(function*() {
        const events: Array<string> = []
        yield* start(() => Effect.flatMap(resource(events, "lock"), (count) => count === 1 ? end : Effect.void))
        assert.deepStrictEqual(events, ["acquire lock", "release lock", "acquire lock"])
      }))
  }

  for (const [by, leader] of [["voters", voters], ["gossip", Leader.layer]] as const) {
    it.effect(`is checked against the clock after a pause, when elected by ${by}`, () =>
      Effect.gen(function*() {
        const fences: Array<number> = []
        const leaders = new Set<string>()
        const { a, b, c } = yield* start((name, { ensureLeading, fence }) => {
          leaders.add(name)
          return ensureLeading.pipe(Effect.map(() => fences.push(fence)), Effect.delay("20 millis"), Effect.forever)
        }, leader)
        const first = [b, c].find(({ name }) => leaders.has(name)) ?? a
        yield* first.pause
        yield* TestClock.adjust("15 seconds")
        yield* first.resume
        yield* TestClock.adjust("1 second")
        assert.strictEqual(new Set(fences).size, 2)
        assert.deepStrictEqual(fences, fences.toSorted((x, y) => x - y))
      }))
  }

  it.effect("starts in a single process that is the only voter", () =>
    Effect.gen(function*() {
      const events: Array<string> = []
      const layer = Layer.provide(Leader.layerRun("job", resource(events, "a")), Leader.layerVoters({ voters: ["a"] }))
      yield* (yield* TestCluster.make({ layer })).start("a")
      yield* TestClock.adjust("30 seconds")
      assert.deepStrictEqual(events, ["acquire a"])
    }))
})
