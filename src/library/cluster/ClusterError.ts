/** Control plane errors that are sent between nodes or returned to callers. */
import * as Schema from "effect/Schema"
import * as Reign from "./election/Reign.ts"

const masterOf = (reign: typeof Reign.Wire.Type | undefined): string =>
  reign === undefined ? "no master is known" : `the last known master is ${reign.id} (epoch ${reign.epoch})`

/** The request reached a node that is not the master. Nothing changed. If `reign` names a newer master, send the
 * request to that node. */
export class NotMaster extends Schema.TaggedError<NotMaster>()("NotMaster", {
  reign: Schema.UndefinedOr(Reign.Wire),
  /** Set if this node has the role, but may not act as master. */
  obstacle: Schema.optionalKey(Schema.String)
}) {
  override get message(): string {
    return this.obstacle ?? `this node is not the master; ${masterOf(this.reign)}`
  }
}

/** The master applied an update, but could not confirm that its voters have it. The update may or may not last. Do not
 * use its result, and retry only if applying it twice is harmless. */
export class InDoubt extends Schema.TaggedError<InDoubt>()("InDoubt", { detail: Schema.String }) {
  override get message(): string {
    return `${this.detail}, so the update may or may not take effect`
  }
}

/** The message was sent under an outdated reign. Nothing changed. The sender should switch to the reign in this error,
 * then retry. */
export class LowerReign extends Schema.TaggedError<LowerReign>()("LowerReign", {
  reign: Reign.Wire
}) {
  override get message(): string {
    return `the message refers to an outdated master epoch; ${masterOf(this.reign)}`
  }
}

/** A message field is out of range. Nothing changed, and retrying will not help. */
export class Malformed extends Schema.TaggedError<Malformed>()("Malformed", {
  field: Schema.String
}) {
  override get message(): string {
    return `control message field "${this.field}" is out of range`
  }
}

/** No master responded in time. `reign` is the last known reign. The call may have taken effect, so retry only if it
 * is idempotent. */
export class NoMaster extends Schema.TaggedError<NoMaster>()("NoMaster", {
  reign: Schema.UndefinedOr(Reign.Wire),
  /** The message of the error that ended the last attempt, if it matched `retryOn`. */
  lastError: Schema.optionalKey(Schema.String)
}) {
  override get message(): string {
    if (this.lastError !== undefined) return `gave up calling the master: ${this.lastError}; ${masterOf(this.reign)}`
    return `timed out waiting for a master to respond; ${masterOf(this.reign)}; try again`
  }
}

/** The handover was rejected or aborted for the reason in `detail`. The master is unchanged, and it is safe to
 * retry. */
export class HandoverRefused extends Schema.TaggedError<HandoverRefused>()("HandoverRefused", {
  reason: Schema.Literals(["not-a-member", "not-alive", "not-eligible", "already-master", "busy", "aborted"]),
  detail: Schema.String
}) {
  override get message(): string {
    return this.detail
  }
}

/** The cluster manager's mailbox is full. Nothing changed. Retry later. */
export class Busy extends Schema.TaggedError<Busy>()("Busy", {}) {
  override get message(): string {
    return "the cluster manager is at capacity; try again later"
  }
}

/** An application's state could not be copied from the master. Nothing changed. */
export class PartUnavailable extends Schema.TaggedError<PartUnavailable>()("PartUnavailable", {
  detail: Schema.String,
  /** Whether a retry may succeed. */
  isTransient: Schema.Boolean
}) {
  override get message(): string {
    return this.detail
  }
}
