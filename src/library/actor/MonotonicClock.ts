/** Reads the monotonic clock of an Effect `Clock`. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"

const nanosPerMilli = 1e6

/** Reads the monotonic clock in fractional milliseconds. */
export const monotonicMillis = (clock: Clock.Clock): number => Number(clock.monotonicTimeNanosUnsafe()) / nanosPerMilli

/** The current monotonic time in milliseconds. Use it to measure intervals, because the wall clock can jump. */
export const monotonicTime: Effect.Effect<number> = Clock.clockWith((clock) =>
  Effect.sync(() => monotonicMillis(clock))
)
