/** Makes `TestClock` drive a test's functions. The clock has no change event, so its methods are wrapped. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { TestClock } from "effect/testing/TestClock"
import type { MemoryNode } from "./MemoryNode.ts"

/** `TestClock` starts in 1970, so setting today's date must not run decades of schedules. */
const maxReplayMs = 366 * 86_400_000

/** `original` has the clock's methods from before the call. */
export const attach = (
  clock: TestClock,
  original: TestClock,
  node: MemoryNode
): Effect.Effect<void, never, Scope.Scope> => {
  const { timeline } = node
  const advance = (ms: number): Effect.Effect<void> => Effect.promise(() => timeline.advance(ms))
  const wrapped: Pick<TestClock, "adjust" | "setTime" | "sleep"> = {
    adjust: (duration) => advance(Duration.toMillis(Duration.fromInputUnsafe(duration))),
    setTime: (time) =>
      Effect.suspend(() => {
        const aheadMs = time - timeline.now()
        if (aheadMs >= 0 && aheadMs <= maxReplayMs) return advance(aheadMs)
        node.jumpTo(time)
        return original.setTime(time)
      }),
    // Time must stop wherever one of the test's own fibers wakes up, because that may call a function.
    sleep: (duration) =>
      Effect.acquireUseRelease(
        Effect.sync(() => timeline.world.after(Math.ceil(Duration.toMillis(duration)), () => {})),
        () => original.sleep(duration),
        Effect.sync
      )
  }
  return Effect.acquireRelease(
    Effect.sync(() => void Object.assign(clock, wrapped)),
    () => Effect.sync(() => Object.assign(clock, original))
  )
}
