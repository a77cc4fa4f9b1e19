import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import { Leader, Roles } from "../../../../src/index.ts"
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

it.effect("passes a leader's lease during the handover, so that a graceful stop takes no longer than without one", () =>
  Effect.gen(function*() {
    assert.isAtMost(yield* measurePause("consistency"), 1.1 * (yield* measurePause("availability")))
  }))
