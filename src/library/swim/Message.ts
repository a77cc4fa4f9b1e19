/** Schemas for the protocol's messages. `Codec` validates ranges after decoding. PURE.
 *
 * `Ask`, `Who`, `Sync*`, `LeftAck`, broadcasts and direct messages are extensions to SWIM. The protocol remains
 * correct if a receiver ignores them. */
import * as Schema from "effect/Schema"
import { MemberIdSchema, StatusSchema } from "./Member.ts"

// Schema checks would halve the codec's throughput, so the codec validates ranges itself.
/* oxlint-disable effecttsgo/schema-number */
const Whole = Schema.Number
const Address = Schema.Struct({ host: Schema.String, port: Whole })
/** The compression algorithm that the sender supports. Absent if it has compression turned off. */
const compression = Schema.optionalKey(Schema.String)

/** Requests an `Ack`. `target` names the intended recipient, because another member may have taken over the address.
 * `digest` is a hash of the sender's view of the live members. If the two members' digests keep differing, they
 * exchange state. */
export const Ping = Schema.TaggedStruct("Ping", {
  seq: Whole,
  target: MemberIdSchema,
  from: MemberIdSchema,
  bootId: Whole,
  digest: Whole
})

/** Asks a relay to ping `target`. `left` is the time remaining in the probe, in milliseconds. */
export const PingReq = Schema.TaggedStruct("PingReq", {
  seq: Whole,
  target: MemberIdSchema,
  address: Address,
  from: MemberIdSchema,
  left: Whole
})

/** Acknowledges the ping with sequence number `seq`. */
export const Ack = Schema.TaggedStruct("Ack", { seq: Whole, digest: Whole })

/** Tells the prober that the relay is reachable but the target has not responded yet. */
export const Nack = Schema.TaggedStruct("Nack", { seq: Whole })

/** Announces a live member. A suspect refutes the suspicion by sending this message with a higher incarnation. */
export const Alive = Schema.TaggedStruct("Alive", {
  id: MemberIdSchema,
  bootId: Whole,
  startedAt: Whole,
  address: Address,
  incarnation: Whole,
  meta: Schema.Uint8Array
})

/** Reports that the member `id` did not respond when the member `from` probed it. */
export const Suspect = Schema.TaggedStruct("Suspect", {
  id: MemberIdSchema,
  bootId: Whole,
  incarnation: Whole,
  from: MemberIdSchema
})

/** Declares a member failed. */
export const Dead = Schema.TaggedStruct("Dead", {
  id: MemberIdSchema,
  bootId: Whole,
  incarnation: Whole,
  from: MemberIdSchema
})

/** Announces that a member has left. `own` is true if that member is the sender and expects a `LeftAck`. */
export const Left = Schema.TaggedStruct("Left", {
  own: Schema.Boolean,
  id: MemberIdSchema,
  bootId: Whole,
  incarnation: Whole
})

/** Tells a leaving member that its `Left` message was received. */
export const LeftAck = Schema.TaggedStruct("LeftAck", { bootId: Whole, from: MemberIdSchema })

/** Sent just before declaring a member dead, to ask a peer whether it has newer state for that member. */
export const Ask = Schema.TaggedStruct("Ask", {
  id: MemberIdSchema,
  bootId: Whole,
  incarnation: Whole,
  from: MemberIdSchema
})

/** Asks a peer with an unknown name or boot ID to identify itself. */
export const Who = Schema.TaggedStruct("Who", {})

/** A key-value pair. If a key has conflicting values, the lexicographically highest one wins. */
export const Item = Schema.TaggedStruct("Item", { key: Schema.String, value: Schema.Uint8Array })

/** A user message to all members. Each sending process numbers its broadcasts separately for each `lane` (0 for normal,
 * 1 for urgent). `age` is the time since it was published in milliseconds, summed by the members that held it, so it
 * does not depend on synchronized clocks. It is absent if it is negligible. `toAll`
 * means that the origin sends it directly to every member, so it need not be gossiped. */
export const Broadcast = Schema.TaggedStruct("Broadcast", {
  origin: MemberIdSchema,
  bootId: Whole,
  lane: Whole,
  seq: Whole,
  kind: Schema.String,
  key: Schema.String,
  payload: Schema.Uint8Array,
  age: Schema.optionalKey(Whole),
  toAll: Schema.optionalKey(Schema.Boolean)
})

/** Reports that a range of broadcasts in a lane, from `seq` up to but excluding `until`, has been superseded. */
export const Skip = Schema.TaggedStruct("Skip", {
  origin: MemberIdSchema,
  bootId: Whole,
  lane: Whole,
  seq: Whole,
  until: Whole
})

/** Requests broadcasts starting at `low`, except those whose bit is set in `have`. */
export const Want = Schema.TaggedStruct("Want", {
  from: MemberIdSchema,
  origin: MemberIdSchema,
  bootId: Whole,
  lane: Whole,
  low: Whole,
  have: Schema.Uint8Array
})

/** Reports the sender's position in a lane. `head` is one past the highest sequence number that the sender has
 * received. Broadcasts below `low` may have been discarded. If present, `next` is the first broadcast that the sender
 * is still waiting for, and `startedAt` is the start time of an origin that is no longer running. */
export const Have = Schema.TaggedStruct("Have", {
  from: MemberIdSchema,
  origin: MemberIdSchema,
  bootId: Whole,
  lane: Whole,
  low: Whole,
  head: Whole,
  next: Schema.optionalKey(Whole),
  startedAt: Schema.optionalKey(Whole)
})

/** A user message to the process with boot ID `toBoot`. Sequence numbers below `base` will not be retransmitted.
 * `relay` asks the receiver to forward the message to its recipient. A message that is sent only `once` has no sequence
 * number, and is not acknowledged. */
export const Direct = Schema.TaggedStruct("Direct", {
  from: MemberIdSchema,
  bootId: Whole,
  to: MemberIdSchema,
  toBoot: Whole,
  seq: Whole,
  base: Whole,
  kind: Schema.String,
  payload: Schema.Uint8Array,
  relay: Schema.optionalKey(Schema.Boolean),
  once: Schema.optionalKey(Schema.Boolean)
})

/** Acknowledges a `Direct` message. `bootId` identifies the process that sent that message. `relayed` is set by
 * a member that forwards the acknowledgment. */
export const DirectAck = Schema.TaggedStruct("DirectAck", {
  from: MemberIdSchema,
  bootId: Whole,
  seq: Whole,
  compression,
  relayed: Schema.optionalKey(Schema.Boolean)
})

/** Opens a state exchange with a hash of the sender's `count` entries. `join` requests the full state. */
export const SyncDigest = Schema.TaggedStruct("SyncDigest", {
  from: MemberIdSchema,
  bootId: Whole,
  join: Schema.Boolean,
  count: Whole,
  hash: Whole,
  compression
})

/** Responds to `SyncDigest` with one hash per bucket, or no hashes if the states match. */
export const SyncBuckets = Schema.TaggedStruct("SyncBuckets", {
  from: MemberIdSchema,
  bootId: Whole,
  hashes: Schema.Uint8Array,
  compression
})

/** Lists the buckets that differ, as a bit set. Both sides then send the member states in those buckets. */
export const SyncWant = Schema.TaggedStruct("SyncWant", { buckets: Schema.Uint8Array, count: Whole })

/** A member's entry in a state exchange. `age` is how long the member has had its status, in milliseconds. For a
 * suspect, `from` is the member that first suspected it. */
export const State = Schema.TaggedStruct("State", {
  id: MemberIdSchema,
  bootId: Whole,
  startedAt: Whole,
  address: Address,
  incarnation: Whole,
  status: StatusSchema,
  age: Whole,
  meta: Schema.Uint8Array,
  from: Schema.optionalKey(MemberIdSchema)
})

/** Marks the end of the sender's half of a state exchange. */
export const SyncEnd = Schema.TaggedStruct("SyncEnd", {})

/** Any protocol message. */
export const Message = Schema.Union([
  Ping,
  PingReq,
  Ack,
  Nack,
  Alive,
  Suspect,
  Dead,
  Left,
  LeftAck,
  Ask,
  Who,
  Item,
  Broadcast,
  SyncDigest,
  SyncBuckets,
  SyncWant,
  State,
  SyncEnd,
  Skip,
  Want,
  Have,
  Direct,
  DirectAck
])
export type Message = typeof Message.Type

export type Ping = typeof Ping.Type
export type PingReq = typeof PingReq.Type
export type Alive = typeof Alive.Type
export type Suspect = typeof Suspect.Type
export type Dead = typeof Dead.Type
export type Left = typeof Left.Type
export type Ask = typeof Ask.Type
export type Item = typeof Item.Type
export type Broadcast = typeof Broadcast.Type
export type Skip = typeof Skip.Type
export type Want = typeof Want.Type
export type Have = typeof Have.Type
export type Direct = typeof Direct.Type
export type DirectAck = typeof DirectAck.Type
export type State = typeof State.Type
export type SyncDigest = typeof SyncDigest.Type

/** The maximum size of an item's value, in bytes. */
export const maxItemBytes = 96
/** The maximum length of an item's key, in bytes. */
export const maxKeyBytes = 64
