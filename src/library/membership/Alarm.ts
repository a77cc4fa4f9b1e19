/** A single timer that is cheap to reschedule and never fires early.
 *
 * Moving the deadline earlier restarts the sleeping fiber. Moving it later restarts the fiber only the first time, so
 * that an idle node does not wake at the old deadline. Further postponements just update the deadline, and the fiber
 * goes back to sleep if it wakes too soon. */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import { monotonicMillis } from "../actor/MonotonicClock.ts"

export interface Alarm {
  /** Replaces the deadline, in monotonic milliseconds. `Infinity` cancels the alarm. */
  readonly arm: (at: number) => Effect.Effect<void>
}

export const make = (options: {
  readonly clock: Clock.Clock
  readonly scope: Scope.Scope
  readonly ring: () => void
}): Alarm => {
  const { clock, ring, scope } = options
  let due = Infinity
  let wakesAt = Infinity
  let isPostponed = false
  let sleeper: Fiber.Fiber<void> | undefined
  const sleep: Effect.Effect<void> = Effect.gen(function*() {
    while (due < Infinity) {
      wakesAt = due
      yield* Effect.sleep(Math.max(0, Math.ceil(due - monotonicMillis(clock))))
      isPostponed = false
      if (due > monotonicMillis(clock)) continue
      due = Infinity
      ring()
    }
    wakesAt = Infinity
    sleeper = undefined
  })
  return {
    arm: (at) => {
      due = at
      if (at === wakesAt || (at > wakesAt && (isPostponed || at === Infinity))) return Effect.void
      return Effect.suspend(() => {
        isPostponed = at > wakesAt
        sleeper?.interruptUnsafe()
        wakesAt = at
        return Effect.map(Effect.forkIn(sleep, scope), (fiber) => {
          sleeper = fiber
        })
      })
    }
  }
}
