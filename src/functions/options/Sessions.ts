/** The options for long-lived connections and for apps that keep sessions in memory. PURE. */
import * as Schema from "effect/Schema"

export const MaxConnections = Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: 20_000 }))
export const IdleMs = Schema.Int.check(
  Schema.isBetween({ minimum: 1000, maximum: 86_400_000 }, { message: "expected 1 second to 24 hours" })
)
export const DrainMs = Schema.Int.check(
  Schema.isBetween({ minimum: 0, maximum: 3_600_000 }, { message: "expected 0 seconds to 1 hour" })
)

/** Limits on WebSockets. If `streams` is set, the limits also apply to streaming responses. */
export const Connections = Schema.Struct({
  max: Schema.optionalKey(MaxConnections),
  idleMs: Schema.optionalKey(IdleMs),
  drainMs: Schema.optionalKey(DrainMs),
  streams: Schema.optionalKey(Schema.Literal(true))
})

/** How to tell which session a call belongs to: `cookie`, or `header:` followed by a header name. */
export const Affinity = Schema.String.check(
  Schema.isPattern(/^(?:cookie|header:[A-Za-z][\w-]{0,63})$/, {
    message: "expected \"cookie\" or \"header:NAME\", such as \"header:Mcp-Session-Id\""
  })
)

export const fields = {
  connections: Schema.optionalKey(Connections),
  affinity: Schema.optionalKey(Affinity),
  singleInstance: Schema.optionalKey(Schema.Literal(true))
}
