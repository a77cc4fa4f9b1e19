/** Why a call between members fails, beside the errors of the procedure itself. PURE. */
import * as Schema from "effect/Schema"
import { MemberIdSchema } from "../swim/Member.ts"

const Tried = Schema.Array(Schema.Struct({ member: MemberIdSchema, reason: Schema.String }))

/** No member could take the call. `unserved`: no living member that the client accepts announces the service. `unreachable`: none of
 * those that do could be reached. Fault: the other members or the network. State: nothing was done. Retry: safe, later. */
export class NoPeer extends Schema.TaggedError<NoPeer>()("NoPeer", {
  service: Schema.String,
  reason: Schema.Literals(["unserved", "unreachable"]),
  /** The services that living members announce. */
  announced: Schema.Array(Schema.String),
  tried: Tried
}) {
  override get message(): string {
    if (this.reason === "unreachable") {
      const tried = this.tried.map(({ member, reason }) => `"${member}" (${reason})`).join(", ")
      return `no member that serves "${this.service}" could be reached: ${tried}; the call was not sent, so it is safe to retry`
    }
    if (this.announced.includes(this.service)) {
      return `members serve "${this.service}", but this client's \`where\` filter accepts none of them; the call was not sent. `
        + "Check the filter against the tags of the live members"
    }
    const others = this.announced.length === 0
      ? "no services"
      : this.announced.map((name) => `"${name}"`).join(", ")
    return `no member serves "${this.service}"; members announce ${others}; the call was not sent. `
      + "Start a member with PeerRpc.layerServer for it, or check the name"
  }
}

/** The connection ended before the answer came. Fault: the member or the network. State: the call may have been done. Retry: only if
 * that does no harm; calls marked `Idempotent` are repeated by the client. */
export class PeerLost extends Schema.TaggedError<PeerLost>()("PeerLost", {
  service: Schema.String,
  procedure: Schema.String,
  member: MemberIdSchema,
  /** True if a stream had already emitted elements. Such a stream is never retried. */
  midStream: Schema.optionalKey(Schema.Boolean)
}) {
  override get message(): string {
    if (this.midStream === true) {
      return `"${this.member}" was lost while streaming "${this.procedure}" of "${this.service}". A stream is not retried after its `
        + "first element: call it again, and resume from the last element you received"
    }
    return `lost the connection to "${this.member}" during "${this.procedure}" of "${this.service}"; the call may have run. `
      + "Annotate the procedure with PeerRpc.Idempotent if it is safe to retry"
  }
}

/** The member runs another version of the service, whose shapes do not fit. `procedure-unknown` and `payload`: it did not begin the
 * call. `answer`: it did the call, and its answer cannot be read here. Fault: the releases of the program. State: see the reason.
 * Retry: useless until both run the same release. */
export class OtherSchema extends Schema.TaggedError<OtherSchema>()("OtherSchema", {
  service: Schema.String,
  procedure: Schema.String,
  member: MemberIdSchema,
  reason: Schema.Literals(["procedure-unknown", "payload", "answer"]),
  detail: Schema.String
}) {
  override get message(): string {
    return `"${this.member}" runs another version of "${this.service}": ${mismatches[this.reason]} "${this.procedure}" `
      + `(${this.detail}). Run the same release on both, and make new fields optional`
  }
}

const mismatches = {
  "procedure-unknown": "it has no procedure named",
  payload: "it cannot decode the payload of",
  answer: "this member cannot decode its response to"
} as const

/** The payload or the answer has more bytes than a message may have. Fault: the program. State: a call with such a payload was not
 * begun, one with such an answer was done. Retry: useless; send it in parts, such as a stream of answers. */
export class TooLarge extends Schema.TaggedError<TooLarge>()("TooLarge", {
  service: Schema.String,
  procedure: Schema.String,
  member: MemberIdSchema,
  what: Schema.Literals(["payload", "answer"]),
  bytes: Schema.Finite
}) {
  override get message(): string {
    return `the ${this.what} of "${this.procedure}" in service "${this.service}" is ${this.bytes} bytes, but the limit is 16 MiB; `
      + "split it up or use a stream"
  }
}

/** Why a call failed beside the errors of the procedure itself. */
export type Failure = NoPeer | PeerLost | OtherSchema | TooLarge
