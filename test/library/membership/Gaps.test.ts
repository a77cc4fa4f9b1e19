/** A member that was away either receives a broadcast or learns that it missed one. */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Broadcast from "../../../src/library/membership/Broadcast.ts"
import { Membership } from "../../../src/library/membership/Membership.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

const Note = Broadcast.define({ name: "note", schema: Schema.String })
const say = (text: string) => Membership.use(({ broadcast }) => broadcast(Note, text))

/** Three members. Records the notes that `c` receives, and how many it had missed at each snapshot. */
const start = Effect.fnUntraced(function*(suspicionMultiplier = 4) {
  const cluster = yield* TestCluster.make({ layer: Layer.empty, membership: { suspicionMultiplier } })
  const [a, b, c] = yield* cluster.startAll(["a", "b", "c"])
  const notes: Array<string> = []
  const missed: Array<number> = []
  yield* c.fork(
    Membership.use(({ messages }) =>
      Stream.runForEach(messages(Note), ({ value }) => Effect.sync(() => notes.push(value)))
    )
  )
  yield* c.fork(Membership.use(({ changes, health }) =>
    changes.pipe(
      Stream.filter(({ _tag }) => _tag === "Snapshot"),
      Stream.runForEach(() => Effect.map(health, ({ broadcastsMissed }) => missed.push(broadcastsMissed)))
    )
  ))
  yield* TestClock.adjust("3 seconds")
  return { cluster, a, b, c, notes, missed }
})

describe("A broadcast to an absent member", () => {
  for (const [when, suspicion, wait] of [["declared dead", 4, 20_000], ["only suspected", 60, 40_000]] as const) {
    it.effect(`arrives after a 35-second partition in which it was ${when}`, () =>
      Effect.gen(function*() {
        const { a, b, c, cluster, notes } = yield* start(suspicion)
        yield* cluster.partition([a, b], [c])
        yield* a.run(say("first"))
        yield* TestClock.adjust("35 seconds")
        yield* cluster.heal
        yield* TestClock.adjust(wait)
        assert.deepStrictEqual(notes, ["first"])
      }))
  }

  it.effect("is reported by a snapshot once it has expired", () =>
    Effect.gen(function*() {
      const { a, b, c, cluster, missed, notes } = yield* start()
      yield* a.run(say("before"))
      yield* TestClock.adjust("1 second")
      yield* cluster.partition([a, b], [c])
      yield* a.run(say("lost"))
      yield* TestClock.adjust("200 seconds")
      assert.deepStrictEqual(missed, [0])
      yield* cluster.heal
      yield* TestClock.adjust("40 seconds")
      assert.strictEqual(missed.at(-1), 1)
      yield* a.run(say("after"))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(notes, ["before", "after"])
    }))

  it.effect("is reported by a snapshot after a pause, even if its origin is gone", () =>
    Effect.gen(function*() {
      const { a, c, missed } = yield* start()
      yield* c.pause
      yield* TestClock.adjust("30 seconds")
      yield* a.run(say("lost"))
      yield* a.stop
      yield* TestClock.adjust("100 seconds")
      yield* c.resume
      yield* TestClock.adjust("5 seconds")
      assert.lengthOf(missed, 2)
    }))
})

describe("A command", () => {
  const alone = Effect.flatMap(TestCluster.make({ layer: Layer.empty }), (cluster) => cluster.start("a"))

  it.effect("keeps the settings of earlier and concurrent calls to configure", () =>
    Effect.flatMap(alone, ({ run }) =>
      run(Effect.gen(function*() {
        const { configure, params } = yield* Membership
        yield* configure({ gossipFanout: 5 })
        yield* Effect.all([configure({ leaveTimeout: 3000 }), configure({ gossipInterval: 150 })], { concurrency: 2 })
        assert.deepInclude(yield* params, { gossipFanout: 5, leaveTimeout: 3000, gossipInterval: 150 })
      }))))

  it.effect("fails for a 33rd item key, and still updates existing keys", () =>
    Effect.flatMap(alone, ({ run }) =>
      run(Effect.gen(function*() {
        const { setItem } = yield* Membership
        for (let i = 0; i < 32; i++) yield* setItem(`key-${i}`, Uint8Array.of(1))
        assert.include((yield* Effect.flip(setItem("extra", Uint8Array.of(1)))).message, "limit of 32 item keys")
        yield* setItem("key-0", Uint8Array.of(2))
      }))))

  it.effect("names its error in a stack trace, although the error has a field called name", () =>
    Effect.gen(function*() {
      const error = yield* (yield* alone).run(Effect.flip(say("x".repeat(5000))))
      assert.strictEqual(error.name, "note")
      assert.match(Cause.pretty(Cause.fail(error)), /^.*MessageTooLarge/)
    }))
})
