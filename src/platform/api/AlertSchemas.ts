/** Request and response bodies of the alert routes. PURE. */
import * as Schema from "effect/Schema"

export const Format = Schema.Literals(["json", "text"])
export type Format = typeof Format.Type

export const isUrl = (text: string): boolean => /^https?:\/\/\S{1,2000}$/i.test(text) && URL.canParse(text)

const Url = Schema.String.check(Schema.makeFilter(isUrl, { expected: "an HTTP or HTTPS URL" }))

/** An omitted field keeps its value, and null turns it off. */
export const Change = Schema.Struct({
  webhook: Schema.optionalKey(Schema.NullOr(Url)),
  /** The body of the webhook's requests. Default: `text` if its host name contains `ntfy`, and otherwise `json`. */
  format: Schema.optionalKey(Format),
  heartbeat: Schema.optionalKey(Schema.NullOr(Url)),
  /** Whether the webhook also gets warnings. Default: false. */
  warnings: Schema.optionalKey(Schema.Boolean)
})
export type Change = typeof Change.Type

export const Status = Schema.Struct({
  /** The webhook's format, or null if there is no webhook. */
  webhook: Schema.NullOr(Format),
  hasHeartbeat: Schema.Boolean,
  /** Whether the webhook also gets warnings. */
  warnings: Schema.optionalKey(Schema.Boolean),
  /** The problems that have been announced, and have not recovered yet. */
  open: Schema.Array(
    Schema.Struct({ check: Schema.String, text: Schema.String, isWarning: Schema.optionalKey(Schema.Boolean) })
  )
})
export type Status = typeof Status.Type
