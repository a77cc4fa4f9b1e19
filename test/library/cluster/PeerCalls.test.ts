import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as PeerCalls from "../../../src/library/cluster/PeerCalls.ts"

/** Polls a process that stops listening after `millis`, and returns whether it was reported gone. */
const isReportedGone = Effect.fnUntraced(function*(millis: number) {
  const closesAt = (yield* Clock.currentTimeMillis) + millis
  const polling = yield* Effect.forkChild(
    PeerCalls.pollBriefly(Effect.map(Clock.currentTimeMillis, (now) => now >= closesAt))
  )
  yield* TestClock.adjust("1 second")
  return yield* Fiber.join(polling)
})

describe("detecting that a process has exited", () => {
  it.effect("allows the listener to close shortly after the connections, but gives up within 20 ms", () =>
    Effect.gen(function*() {
      assert.isTrue(yield* isReportedGone(0))
      assert.isTrue(yield* isReportedGone(6))
      assert.isFalse(yield* isReportedGone(20))
    }))
})
