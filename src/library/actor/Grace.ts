/** Grace periods that Shoal adds on its own, and that a program's tests therefore do not advance their clock for. */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"

/** False if this member is known to be starting for the first time, so that no cluster can be looking for it. */
export const MayHaveRestarted: Context.Reference<boolean> = Context.Reference<boolean>("shoal/actor/MayHaveRestarted", {
  defaultValue: () => true
})

/** Counting ticks keeps a stalled process from looking like a stopped clock. */
const tick = Duration.millis(25)
const maxIdleTicks = 20

const untilStopped = Effect.fnUntraced(function*(clock: Clock.Clock) {
  for (let idle = 0; idle < maxIdleTicks;) {
    const before = clock.currentTimeMillisUnsafe()
    yield* Clock.Clock.defaultValue().sleep(tick)
    idle = clock.currentTimeMillisUnsafe() === before ? idle + 1 : 0
  }
  return false
})

/** Sleeps and returns true. Returns false instead of hanging if a `TestClock` stands still for half a second. */
export const sleep = (duration: Duration.Input): Effect.Effect<boolean> =>
  Clock.clockWith((clock) => {
    const elapsed = Effect.as(Effect.sleep(duration), true)
    return "adjust" in clock ? Effect.raceFirst(elapsed, untilStopped(clock)) : elapsed
  })
