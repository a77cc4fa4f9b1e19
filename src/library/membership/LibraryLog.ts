/** Passes SHOAL_LOG_LEVEL from `layerFromEnv` to the Shoal layers that are built on top of it. The log level of the
 * rest of the program is unaffected. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as LogLevel from "effect/LogLevel"
import * as References from "effect/References"

export const Level: Context.Reference<LogLevel.LogLevel | undefined> = Context.Reference<LogLevel.LogLevel | undefined>(
  "shoal/membership/Level",
  { defaultValue: () => undefined }
)

/** Runs an effect with `level` as its minimum log level. If `level` is undefined, the program's log level applies. */
export const at = <A, E, R>(
  level: LogLevel.LogLevel | undefined,
  effect: Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> =>
  level === undefined ? effect : Effect.provideService(effect, References.MinimumLogLevel, level)
