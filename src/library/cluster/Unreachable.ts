/** The error of every call to another node. */
import * as Schema from "effect/Schema"

/** A call ended without a result. After `Timeout`, `Closed`, `Interrupted` or `Defect`, the peer may have processed the
 * request, so only idempotent requests are safe to retry. `Refused` may come from a firewall, so it proves no exit.
 * `Unsupported` means that the peer's release does not have this RPC. */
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
  isDialTimeout: Schema.optionalKey(Schema.Boolean),
  /** Whether the peer has refused the connection, and answers no pings either. Only a call with `confirmsExit` finds out. */
  hasExited: Schema.optionalKey(Schema.Boolean)
}) {}

/** The only evidence on which a caller may lower a guarantee, such as the number of copies or the wait for a lease. */
export const hasExited = (error: unknown): boolean => Schema.is(Unreachable)(error) && error.hasExited === true
