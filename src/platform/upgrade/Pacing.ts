/** Slows a planned change down while nodes are short of CPU. Each restart moves functions, whose starts would add to the
 * shortage. A shortage can be permanent, so it delays a step but never prevents it. */
import * as Effect from "effect/Effect"
import { monotonicTime } from "../../library/actor/MonotonicClock.ts"
import { timePerNodeMs } from "./Commands.ts"
import type { Upgrade } from "./Upgrade.ts"

const maxDelayMs = 60_000
const pollMs = 2000

/** Returns an effect that tells whether the next restart should wait. If so, it has already paused briefly. */
export const make = (findStarved: Effect.Effect<ReadonlyArray<string>>): Effect.Effect<boolean> => {
  let since: number | undefined
  return Effect.gen(function*() {
    const now = yield* monotonicTime
    const starved = now - (since ?? now) < maxDelayMs ? yield* findStarved : []
    if (starved.length === 0) {
      since = undefined
      return false
    }
    if (since === undefined) {
      const log = Effect.logInfo("delaying the next restart because nodes are short of CPU")
      yield* Effect.annotateLogs(log, { nodes: starved.join(", "), maxDelayMs })
    }
    since ??= now
    return yield* Effect.as(Effect.sleep(pollMs), true)
  })
}

/** Waits until the next restart may begin. */
export const awaitTurn = (findStarved: Effect.Effect<ReadonlyArray<string>>): Effect.Effect<void> =>
  Effect.asVoid(Effect.repeat(make(findStarved), { while: (mustWait) => mustWait }))

/** Whether a step replaces another node, and has time to spare. Delays end halfway to the deadline, and never hold up
 * the return from a failed release. */
export const mayDelay = (before: Upgrade, after: Upgrade | undefined, at: number): boolean => {
  const { phase, plan, until } = before.release
  return phase !== "returning" && until - at > plan.deadlineMs / 2 + before.size * timePerNodeMs &&
    after?.launches.some(({ id }) => !before.launches.some((launch) => launch.id === id)) === true
}
