/** The error of every call to another node. */
import * as Schema from "effect/Schema"

/** A call ended without a result. After `Timeout`, `Closed`, `Interrupted` or `Defect`, the peer may have processed the
 * request, so only idempotent requests are safe to retry. `Refused` suggests that the peer's process has exited, and
 * `Unsupported` means that its release does not have this RPC. */
export class Unreachable extends Schema.TaggedError<Unreachable>()("Unreachable", {
  id: Schema.String,
  reason: Schema.Literals([
    "NoAddress",
    "Refused",
    "Dial",
    "Unsupported",
    "Timeout",
    "Closed",
    "Interrupted",
    "Defect"
  ]),
  detail: Schema.String,
  /** Whether `Dial` failed because the peer did not answer in time. */
  isDialTimeout: Schema.optionalKey(Schema.Boolean)
}) {}
