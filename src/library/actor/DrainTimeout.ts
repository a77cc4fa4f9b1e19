/** The default time limit for graceful shutdown, which mailboxes and RPC servers share. */
import * as Context from "effect/Context"
import type * as Duration from "effect/Duration"

/** How long a closing service waits for accepted work, unless its options say otherwise. */
export const DrainTimeout: Context.Reference<Duration.Input> = Context.Reference<Duration.Input>(
  "shoal/actor/DrainTimeout",
  { defaultValue: () => "5 seconds" }
)
