/** Why the settings of a node cannot be used. PURE. */
import * as Schema from "effect/Schema"

/** `usage`: a value is wrong. `file`: a file that a setting names cannot be read. Fault: configuration. State: nothing was opened.
 * Retry: after correcting it. */
export class SettingsError extends Schema.TaggedError<SettingsError>()("SettingsError", {
  reason: Schema.Literals(["usage", "file"]),
  /** Names the place of the value and what is allowed. */
  message: Schema.String
}) {}
