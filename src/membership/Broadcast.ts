/** Typed messages between the programs of a cluster, carried by gossip.
 *
 * Job: defines a kind of message, its schema, and which older messages a newer one replaces.
 * Boundary: queues, order and repair are the core's. Values travel as JSON of the schema, so that releases with slightly
 * different shapes still understand each other; about a kilobyte fits. A member without a reader for a kind skips the
 * message silently and still forwards it. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type { MemberId } from "../swim/Member.ts"

// The public field `name` shadows `Error.name` in stack traces, so errors that have it end their message with their tag.

/** The message is larger than one datagram carries; `bytes` is the size of its payload. Fault: the caller. State: unchanged,
 * nothing was queued. Retry: useless. */
export class MessageTooLarge extends Schema.TaggedError<MessageTooLarge>()("MessageTooLarge", {
  name: Schema.String,
  bytes: Schema.Finite
}) {
  override get message(): string {
    return `a "${this.name}" message of ${this.bytes} bytes does not fit in a datagram; keep messages under 1 KB (${this._tag})`
  }
}

/** The message was not sent, or its receiver did not acknowledge it. `left` and `stopped`: this member no longer takes part.
 * `unknown-member`: the receiver is not a living member. `member-gone`: it failed, left or restarted meanwhile.
 * `queue-full`: 256 messages to it wait for their acknowledgement. `expired`: no acknowledgement within a minute. State: for
 * `member-gone` and `expired` the message may have been received, otherwise unchanged. Retry: safe for idempotent messages,
 * useful for `queue-full` and `expired`. */
export class Undelivered extends Schema.TaggedError<Undelivered>()("Undelivered", {
  name: Schema.String,
  reason: Schema.Literals(["left", "stopped", "unknown-member", "member-gone", "queue-full", "expired"])
}) {
  override get message(): string {
    return `a "${this.name}" message was not delivered: ${causes[this.reason]} (${this._tag})`
  }
}

/** A reader of messages fell behind by more than its buffer (`ReaderCapacity`). Fault: the reader. State: other readers and
 * members have the messages. Retry: read again; the new reader gets later messages only. */
export class SlowReader extends Schema.TaggedError<SlowReader>()("SlowReader", {
  name: Schema.String,
  waiting: Schema.Finite
}) {
  override get message(): string {
    return `a reader of "${this.name}" messages fell behind by ${this.waiting}; read faster or raise ReaderCapacity (${this._tag})`
  }
}

const causes = {
  left: "this member has left",
  stopped: "this member has stopped",
  "unknown-member": "the recipient is not a live member",
  "member-gone": "the recipient failed, left or restarted",
  "queue-full": "too many messages to the recipient are awaiting acknowledgment",
  expired: "the recipient did not acknowledge it in time"
} as const

/** One kind of message, made by `define`. The fields are for `Membership`. */
export interface Broadcast<A> {
  readonly name: string
  readonly urgent: boolean
  readonly key: (value: A) => string
  readonly invalidates: (value: A) => ReadonlyArray<string>
  readonly encode: (value: A) => Effect.Effect<Uint8Array, Schema.SchemaError>
  /** fails when the payload does not match the schema */
  readonly decode: (payload: Uint8Array) => Result.Result<A, Schema.SchemaError>
}

/** A message as a reader receives it. */
export interface Message<A> {
  readonly value: A
  /** The member that sent it. */
  readonly origin: MemberId
  /** True when it was sent to this member alone (`send`), false for a broadcast. */
  readonly direct: boolean
}

/** What defines a kind of message. */
export interface Options<A, I> {
  /** The same on all members, 1 to 64 bytes. */
  readonly name: string
  /** The shape of the value; it travels as JSON. */
  readonly schema: Schema.Codec<A, I>
  /** A newer message replaces an older one of the same name, key and origin wherever that still waits to be sent. Default:
   * none, every message is delivered. */
  readonly key?: ((value: A) => string) | undefined
  /** Keys of further waiting messages of this name and origin that this message withdraws. Default: none. */
  readonly invalidates?: ((value: A) => ReadonlyArray<string>) | undefined
  /** Urgent messages are sent before others and are ordered among themselves only. Default: false. */
  readonly urgent?: boolean | undefined
}

const utf8 = new TextEncoder()
const text = new TextDecoder()
const nameBytes = 64
const keyBytes = 255

/** Defines a kind of message, for `broadcast`, `send` and `messages` of the membership. Throws when the name is empty or longer
 * than 64 bytes. */
export const define = <A, I>(options: Options<A, I>): Broadcast<A> => {
  const { invalidates, key, name, schema, urgent = false } = options
  const size = utf8.encode(name).length
  if (size === 0 || size > nameBytes) {
    throw new Error(`a message name must be 1 to ${nameBytes} bytes long, but "${name.slice(0, 20)}" is ${size}`)
  }
  const json = Schema.fromJsonString(Schema.toCodecJson(schema))
  const encode = Schema.encodeEffect(json)
  const decode = Schema.decodeUnknownResult(json)
  return {
    name,
    urgent,
    key: (value) => key === undefined ? "" : short(key(value)),
    invalidates: (value) => invalidates === undefined ? [] : invalidates(value).map(short),
    encode: (value) => Effect.map(encode(value), (encoded) => utf8.encode(encoded)),
    decode: (payload) => decode(text.decode(payload))
  }
}

/** Keys longer than what travels are shortened in a way that keeps different ones apart with near certainty. */
const short = (key: string): string => {
  if (key.length <= keyBytes) return key
  let low = 0x811c9dc5
  let high = 0x9dc5811c
  for (let i = 0; i < key.length; i++) {
    low = Math.imul(low ^ key.charCodeAt(i), 0x01000193)
    high = Math.imul(high ^ key.charCodeAt(i), 0x85ebca6b)
  }
  return `${key.slice(0, keyBytes - 20)}#${(low >>> 0).toString(36)}${(high >>> 0).toString(36)}`
}

/** How many messages may wait for one reader; beyond that its stream fails with `SlowReader`. Default: 16,384. Per node. */
export const ReaderCapacity: Context.Reference<number> = Context.Reference<number>("shoal/membership/ReaderCapacity", {
  defaultValue: () => 16_384
})
