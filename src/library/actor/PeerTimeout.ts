/** Timeouts for waiting on a peer. Unlike Effect's, they leave out the pauses of this process. See `Countdown`. */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { Countdown } from "./Countdown.ts"
import { monotonicMillis } from "./MonotonicClock.ts"

/** Sleeps until this process has run for `duration`. */
export const sleep = (duration: Duration.Input): Effect.Effect<void> =>
  Clock.clockWith((clock) => {
    const ms = Duration.toMillis(duration)
    if (ms <= 0 || ms === Infinity) return Effect.sleep(duration)

    const countdown = new Countdown({ ms, now: monotonicMillis(clock) })
    const step = (from: number): Effect.Effect<void> =>
      Effect.flatMap(Effect.sleep(Math.max(1, Math.round(countdown.wakeAt - from))), () => {
        // A timer can fire slightly early.
        const now = Math.max(countdown.wakeAt, monotonicMillis(clock))
        return countdown.advance(now) ? Effect.void : step(now)
      })
    return step(monotonicMillis(clock))
  })

/** Like `Effect.timeoutOption`. */
export const option = <A, E, R>(
  effect: Effect.Effect<A, E, R>,
  duration: Duration.Input
): Effect.Effect<Option.Option<A>, E, R> =>
  Effect.raceFirst(Effect.asSome(effect), Effect.as(sleep(duration), Option.none()))

/** Like `Effect.timeoutOrElse`. */
export const orElse = <A, E, R, A2, E2, R2>(
  effect: Effect.Effect<A, E, R>,
  options: { readonly duration: Duration.Input; readonly orElse: () => Effect.Effect<A2, E2, R2> }
): Effect.Effect<A | A2, E | E2, R | R2> =>
  Effect.flatMap(
    option(effect, options.duration),
    (result): Effect.Effect<A | A2, E2, R2> => Option.isSome(result) ? Effect.succeed(result.value) : options.orElse()
  )
