/** The errors that a `PeerRpc` call can fail with, in addition to those that the procedure declares. PURE. */
import * as Schema from "effect/Schema"
import { MemberIdSchema } from "../swim/Member.ts"

const Tried = Schema.Array(Schema.Struct({ member: MemberIdSchema, reason: Schema.String }))

/** No member could handle the call. `unserved` means that no live member both offers the service and matches the
 * filter. `unreachable` means that such members exist, but none could be reached. The call was not sent, so it is safe
 * to retry. */
export class NoPeer extends Schema.TaggedError<NoPeer>()("NoPeer", {
  service: Schema.String,
  reason: Schema.Literals(["unserved", "unreachable"]),
  /** The services that live members offer. */
  announced: Schema.Array(Schema.String),
  tried: Tried
}) {
  override get message(): string {
    if (this.reason === "unreachable") {
      const tried = this.tried.map(({ member, reason }) => `"${member}" (${reason})`).join(", ")
      return `could not reach any member serving "${this.service}": ${tried}; the call was not sent, so it is safe to retry`
    }
    if (this.announced.includes(this.service)) {
      return `some members serve "${this.service}", but this client's \`where\` filter matches none of them; the call was not sent. `
        + "Check the filter against the tags of the live members"
    }
    const others = this.announced.length === 0
      ? "no services"
      : this.announced.map((name) => `"${name}"`).join(", ")
    return `no member serves "${this.service}"; live members provide ${others}; the call was not sent. `
      + "Start a member with PeerRpc.layerServer for this service, or check the service name"
  }
}

/** The connection closed before the response arrived, so the call may have run. Retry only if running it twice is
 * harmless. The client retries `Idempotent` procedures automatically. */
export class PeerLost extends Schema.TaggedError<PeerLost>()("PeerLost", {
  service: Schema.String,
  procedure: Schema.String,
  member: MemberIdSchema,
  /** True if a stream had already emitted elements. Such a stream is never retried. */
  midStream: Schema.optionalKey(Schema.Boolean),
  /** True if a `forKey` stream ended because its key has a new owner. See the router's `onKeyMoved`. */
  keyMoved: Schema.optionalKey(Schema.Boolean)
}) {
  override get message(): string {
    if (this.keyMoved === true) {
      return `the key moved away from "${this.member}" while streaming "${this.procedure}" from service "${this.service}"; `
        + "call the procedure again to reach its new owner"
    }
    if (this.midStream === true) {
      return `lost the connection to "${this.member}" while streaming "${this.procedure}" from service "${this.service}". `
        + "A stream is not retried after its first element; call the procedure again, and resume from the last element you received"
    }
    return `lost the connection to "${this.member}" while calling "${this.procedure}" on service "${this.service}"; the call may have run. `
      + "Annotate the procedure with PeerRpc.Idempotent if it is safe to retry"
  }
}

/** The server runs an incompatible version of the service. Retries fail until the versions are compatible.
 *
 * If `reason` is `procedure-unknown`, the call did not run. If it is `answer`, the call ran but the response could not
 * be decoded. If it is `payload`, the server probably rejected the request, but the call may have run. */
export class OtherSchema extends Schema.TaggedError<OtherSchema>()("OtherSchema", {
  service: Schema.String,
  procedure: Schema.String,
  member: MemberIdSchema,
  reason: Schema.Literals(["procedure-unknown", "payload", "answer"]),
  detail: Schema.String
}) {
  override get message(): string {
    const mismatch = `${mismatches[this.reason]} "${this.procedure}" (${this.detail})`
    return `"${this.member}" runs an incompatible version of "${this.service}": ${mismatch}. ` +
      "Run the same release on both members, and make new fields optional"
  }
}

const mismatches = {
  "procedure-unknown": "that version has no procedure named",
  payload: "that version cannot decode the payload of",
  answer: "this member cannot decode the response to"
} as const

/** A message exceeds 16 MiB. If `what` is `payload`, the call did not run. If it is `answer`, the call ran but its
 * response was dropped. Split the data or stream it instead of retrying. */
export class TooLarge extends Schema.TaggedError<TooLarge>()("TooLarge", {
  service: Schema.String,
  procedure: Schema.String,
  member: MemberIdSchema,
  what: Schema.Literals(["payload", "answer"]),
  bytes: Schema.Finite
}) {
  override get message(): string {
    const what = this.what === "answer" ? "response to" : "payload of"
    return `the ${what} "${this.procedure}" in service "${this.service}" is ${this.bytes} bytes, but the limit is 16 MiB; `
      + "split the data across several calls or use a stream"
  }
}

/** Any error that comes from `PeerRpc` rather than from the procedure. */
export type Failure = NoPeer | PeerLost | OtherSchema | TooLarge
