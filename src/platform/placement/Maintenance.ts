/** The catalog's record of an app that `shoal stop` has taken offline. PURE. */
import * as Schema from "effect/Schema"
import * as Kind from "../catalog/Kind.ts"

export const defaultMessage = "this site is down for maintenance"

/** `message` is what visitors see, or null once the app has been started again. Gateways receive only the message. */
export const kind = Kind.make({
  name: "stopped",
  schema: Schema.Struct({ message: Schema.NullOr(Schema.String) }),
  isOver: ({ message }) => message === null,
  toGateway: ({ message }) => message ?? undefined
})
