/** The handover wire messages. Nodes on different releases exchange them, so new fields must be optional. PURE. */
import * as Schema from "effect/Schema"
import * as Reign from "../election/Reign.ts"

/* oxlint-disable effecttsgo/schema-number -- the receiver checks ranges, see `isValid` */

/** The state that the target must catch up to: a routing table sequence number and a fingerprint of each handover
 * part. */
export const Need = Schema.Struct({ sequence: Schema.Number, marks: Schema.Record(Schema.String, Schema.String) })
export type Need = typeof Need.Type

/** Every message identifies its handover by reign and attempt number. */
const attempt = { reign: Reign.Wire, attempt: Schema.Number }

export const Message = Schema.Union([
  /** Asks the target to load the master's state and follow its changes. */
  Schema.TaggedStruct("Prepare", { ...attempt, need: Need }),
  /** The target has caught up. */
  Schema.TaggedStruct("Ready", attempt),
  /** The master has paused writes. The target takes over once it has loaded this final state. */
  Schema.TaggedStruct("Commit", { ...attempt, need: Need, grant: Reign.Wire }),
  /** The target is now master. */
  Schema.TaggedStruct("Accepted", attempt),
  /** Cancels the attempt. By sending this message, the target promises never to take over as part of this attempt.
   * `isLeaving` is set if the target is shutting down, and will refuse every later attempt. */
  Schema.TaggedStruct("Abort", { ...attempt, reason: Schema.String, isLeaving: Schema.optionalKey(Schema.Boolean) })
])
export type Message = typeof Message.Type
/* oxlint-enable effecttsgo/schema-number */

/** Validates the field ranges of a received message. */
export const isValid = (message: Message): boolean => {
  if (!Reign.isValid(message.reign) || !Number.isSafeInteger(message.attempt) || message.attempt < 1) return false
  if (message._tag === "Abort") return message.reason.length <= maxReason
  if (message._tag === "Commit" && !Reign.isValid(message.grant)) return false
  if (message._tag !== "Prepare" && message._tag !== "Commit") return true
  const marks = Object.entries(message.need.marks)
  return Number.isSafeInteger(message.need.sequence) && message.need.sequence >= 0 && marks.length <= maxMarks &&
    marks.every(([part, mark]) => part.length <= maxMark && mark.length <= maxMark)
}

export const isFromLeaver = (message: Message): boolean => message._tag === "Abort" && message.isLeaving === true

const maxReason = 300
export const maxMarks = 16
const maxMark = 256
