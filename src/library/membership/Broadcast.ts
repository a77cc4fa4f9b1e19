/** Typed application messages, delivered by gossip.
 *
 * Values are encoded as JSON, so that members with slightly different schemas can interoperate. An encoded value is
 * limited to about 1 KB. Members forward broadcasts even if they do not subscribe to them. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type { Member, MemberId } from "../swim/Member.ts"

// These errors have a `name` field, which stack traces show in place of the class name. Each message therefore ends
// with the error's tag, so that the error can still be identified.

/** The message does not fit in a datagram. `bytes` is the payload size. Nothing was queued, and retrying will not
 * help. */
export class MessageTooLarge extends Schema.TaggedError<MessageTooLarge>()("MessageTooLarge", {
  name: Schema.String,
  bytes: Schema.Finite
}) {
  override get message(): string {
    return `a "${this.name}" message of ${this.bytes} bytes does not fit in a datagram; keep messages under 1 KB (${this._tag})`
  }
}

/** The message was not sent or not acknowledged.
 *
 * If `reason` is `left`, `stopped`, `unknown-member` (the recipient is not a live member) or `queue-full` (256 earlier
 * messages to the recipient are unacknowledged), nothing was sent. If it is `member-gone` (the recipient failed, left
 * or restarted) or `expired` (no acknowledgment within a minute), the message may have arrived. In those two cases,
 * retry only if it is safe to deliver the message twice. */
export class Undelivered extends Schema.TaggedError<Undelivered>()("Undelivered", {
  name: Schema.String,
  reason: Schema.Literals(["left", "stopped", "unknown-member", "member-gone", "queue-full", "expired"])
}) {
  override get message(): string {
    return `a "${this.name}" message was not delivered: ${causes[this.reason]} (${this._tag})`
  }
}

/** A reader fell more than `ReaderCapacity` messages behind. Other readers are unaffected. You can subscribe again,
 * but the missed messages are not replayed. */
export class SlowReader extends Schema.TaggedError<SlowReader>()("SlowReader", {
  name: Schema.String,
  waiting: Schema.Finite
}) {
  override get message(): string {
    return `a reader of "${this.name}" fell behind by ${this.waiting} messages; read faster or raise ReaderCapacity (${this._tag})`
  }
}

const causes = {
  left: "this member has left the cluster",
  stopped: "this member has stopped",
  "unknown-member": "the recipient is not a live member",
  "member-gone": "the recipient failed, left or restarted",
  "queue-full": "too many messages to the recipient are awaiting acknowledgment",
  expired: "timed out waiting for the recipient to acknowledge the message"
} as const

/** A message type created by `define`. Pass it to the methods of `Membership`. */
export interface Broadcast<A> {
  readonly name: string
  readonly urgent: boolean
  readonly compress?: boolean | undefined
  readonly key: (value: A) => string
  readonly invalidates: (value: A) => ReadonlyArray<string>
  readonly encode: (value: A) => Effect.Effect<Uint8Array, Schema.SchemaError>
  /** Fails if the payload does not match the schema. `name` is the name of the message type that the sender used.
   * Shoal always passes a string. The type is loose so that `decode` can be passed to functions such as `Array.map`. */
  // oxlint-disable-next-line typescript/no-explicit-any -- no other type suits both callers and implementations
  readonly decode: (payload: Uint8Array, name?: any) => Result.Result<A, Schema.SchemaError>
}

/** A received message. */
export interface Message<A> {
  readonly value: A
  /** The sender. */
  readonly origin: MemberId
  /** True for a message sent with `send` or a `where` filter, and false for a gossiped broadcast. */
  readonly direct: boolean
}

/** Options for `define`. */
export interface Options<A, I> {
  /** Identifies the message type across the cluster. Must be 1 to 64 bytes long. */
  readonly name: string
  /** The schema used to encode values as JSON. */
  readonly schema: Schema.Codec<A, I>
  /** Returns a message's key. A new message replaces any queued message with the same name, key and origin. Default: no
   * key, so nothing is replaced. */
  readonly key?: ((value: A) => string) | undefined
  /** Returns the keys of the queued messages that this message cancels. Only messages with the same name and origin
   * are affected. Default: none. */
  readonly invalidates?: ((value: A) => ReadonlyArray<string>) | undefined
  /** Urgent messages are sent ahead of normal ones. They arrive in order with other urgent messages, but may overtake
   * normal ones. Default: false. */
  readonly urgent?: boolean | undefined
  /** Whether to compress a value that is too large for a datagram. The uncompressed value can be up to 16 KiB. Sending
   * such a value still fails with `MessageTooLarge` if a recipient does not support compression. Default: false. */
  readonly compress?: boolean | undefined
}

/** Options for `Membership.broadcast`. */
export interface Audience {
  /** Selects the recipients among the live members. The message is sent directly to each recipient, so other members
   * never see it, and `key`, `invalidates` and `urgent` do not apply. The call waits until every recipient has
   * acknowledged the message, failed or left. */
  readonly where?: ((member: Member) => boolean) | undefined
}

const utf8 = new TextEncoder()
const text = new TextDecoder()
const nameBytes = 64
const keyBytes = 255

/** Defines a message type for `broadcast`, `send` and `messages`. Throws if the name is empty or longer than 64
 * bytes.
 *
 * @example
 * const UserChanged = Broadcast.define({ name: "user-changed", schema: Schema.String }) */
export const define = <A, I>(options: Options<A, I>): Broadcast<A> => {
  const { invalidates, key, name, schema, urgent = false } = options
  const size = utf8.encode(name).length
  if (size === 0 || size > nameBytes) {
    throw new Error(`a message name must be 1 to ${nameBytes} bytes long, but "${name.slice(0, 20)}" is ${size} bytes`)
  }
  const json = Schema.fromJsonString(Schema.toCodecJson(schema))
  const encode = Schema.encodeEffect(json)
  const decode = Schema.decodeUnknownResult(json)
  return {
    name,
    urgent,
    compress: options.compress,
    key: (value) => key === undefined ? "" : shortenKey(key(value)),
    invalidates: (value) => invalidates === undefined ? [] : invalidates(value).map(shortenKey),
    encode: (value) => Effect.map(encode(value), (encoded) => utf8.encode(encoded)),
    decode: (payload) => decode(text.decode(payload))
  }
}

/** Truncates a key that exceeds the wire limit, appending a hash to make collisions unlikely. */
const shortenKey = (key: string): string => {
  if (key.length <= keyBytes) return key
  let low = 0x811c9dc5
  let high = 0x9dc5811c
  for (let i = 0; i < key.length; i++) {
    low = Math.imul(low ^ key.charCodeAt(i), 0x01000193)
    high = Math.imul(high ^ key.charCodeAt(i), 0x85ebca6b)
  }
  return `${key.slice(0, keyBytes - 20)}#${(low >>> 0).toString(36)}${(high >>> 0).toString(36)}`
}

/** How many messages are buffered for a reader before its stream fails with `SlowReader`. Members may use different
 * values. Default: 16,384. */
export const ReaderCapacity: Context.Reference<number> = Context.Reference<number>("shoal/membership/ReaderCapacity", {
  defaultValue: () => 16_384
})
