import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import { Handover, Leader, Roles } from "../../../../src/index.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

/** Stops the master of three members, and returns how many milliseconds pass until another one leads. */
const measurePause = Effect.fnUntraced(function*(prefer: "availability" | "consistency") {
  const starts: Array<number> = []
  const work = Effect.andThen(Effect.map(Clock.currentTimeMillis, (now) => starts.push(now)), Effect.never)
  const layer = Leader.layerRun("job", work).pipe(
    Layer.provide(Leader.layerNodeWith({ prefer })),
    Layer.provide(Roles.layer)
  )
  const cluster = yield* TestCluster.make({ layer, network: { latency: [20, 20] } })
  const [master] = yield* cluster.startAll(["a", "b", "c"])
  yield* TestClock.adjust("10 seconds")

  starts.length = 0
  const stoppedAt = yield* Clock.currentTimeMillis
  yield* master.stop
  yield* TestClock.adjust("5 seconds")
  assert.lengthOf(starts, 1)
  return Math.min(...starts) - stoppedAt
}, Effect.scoped)

class Last extends Context.Service<Last, Handover.State<number>>()("Last") {}

const hopMs = 20

/** Stops the master of three members, and returns how many network hops pass until another one has updated a state. */
const countHops = Effect.fnUntraced(function*(prefer: "availability" | "consistency") {
  const layer = Layer.provideMerge(Handover.layerState(Last, { schema: Schema.Int, initial: 0, prefer }), Roles.layer)
  const cluster = yield* TestCluster.make({ layer, network: { latency: [hopMs, hopMs] } })
  const [master, ...others] = yield* cluster.startAll(["a", "b", "c"])
  yield* TestClock.adjust("10 seconds")
  const update = Last.use(({ update }) => update((last) => last + 1))
  yield* master.run(update)
  yield* TestClock.adjust("1 second")

  const updatedAt: Array<number> = []
  const first = Effect.eventually(Effect.delay(update, 1))
  for (const member of others) {
    yield* member.fork(Effect.map(Effect.andThen(first, Clock.currentTimeMillis), (now) => updatedAt.push(now)))
  }
  const stoppedAt = yield* Clock.currentTimeMillis
  yield* master.stop
  yield* TestClock.adjust("500 millis")
  assert.lengthOf(updatedAt, 1)
  return Math.round((Math.min(...updatedAt) - stoppedAt) / hopMs)
}, Effect.scoped)

it.effect("adds at most five round trips to a state's handover", () =>
  Effect.gen(function*() {
    assert.isAtMost(yield* countHops("consistency"), 10 + (yield* countHops("availability")))
  }))

it.effect("passes a leader's lease during the handover, so that a graceful stop takes no longer than without one", () =>
  Effect.gen(function*() {
    assert.isAtMost(yield* measurePause("consistency"), 1.1 * (yield* measurePause("availability")))
  }))
