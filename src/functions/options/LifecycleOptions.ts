/** The options for starting, checking and stopping instances. They require `FeatureLevel.v2`. PURE. */
import * as Schema from "effect/Schema"
import * as Lifecycle from "../Lifecycle.ts"

export const Health = Schema.String.check(
  Schema.isPattern(/^\/[!-~]{0,1023}$/, { message: "expected a URL path without spaces, such as /healthz" })
)
export const StartupMs = Schema.Int.check(
  Schema.isBetween({ minimum: 1000, maximum: Lifecycle.maxStartupMs }, { message: "expected 1 second to 10 minutes" })
)
export const GraceMs = Schema.Int.check(
  Schema.isBetween({ minimum: 0, maximum: Lifecycle.maxGraceMs }, { message: "expected 0 seconds to 5 minutes" })
)

export const fields = {
  /** The path that an instance must answer with a 2xx or 3xx status. */
  health: Schema.optionalKey(Health),
  /** How long an instance may take to start and pass its health check. */
  startupMs: Schema.optionalKey(StartupMs),
  /** How long an instance may take to exit after SIGTERM. */
  graceMs: Schema.optionalKey(GraceMs)
}
