/** The error for invalid node settings. PURE. */
import * as Schema from "effect/Schema"

/** A setting is invalid (`usage`) or refers to an unreadable file (`file`). Nothing was started, so it is safe to
 * fix the setting and retry. */
export class SettingsError extends Schema.TaggedError<SettingsError>()("SettingsError", {
  reason: Schema.Literals(["usage", "file"]),
  /** Says where the value came from and what is allowed. */
  message: Schema.String
}) {}
