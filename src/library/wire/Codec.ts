/** Encodes and decodes individual protocol messages. PURE. */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Message from "../swim/Message.ts"
import * as Binary from "./Binary.ts"
import * as MessageLimits from "./MessageLimits.ts"

/** A message encoding. All members of a cluster must use the same codec. */
export interface Codec {
  readonly name: string
  readonly encode: (message: Message.Message) => Uint8Array
  /** Fails with a reason if the bytes are not a valid message. Never throws. */
  readonly decode: (bytes: Uint8Array) => Result.Result<Message.Message, string>
}

const checked = (decoded: Result.Result<Message.Message, unknown>): Result.Result<Message.Message, string> =>
  Result.isFailure(decoded)
    ? Result.fail("malformed-message")
    : MessageLimits.isValid(decoded.success)
    ? Result.succeed(decoded.success)
    : Result.fail("out-of-range")

/** Creates a codec from your own encoding. Decoded messages are checked against the protocol's limits, and an
 * exception in `decode` counts as a malformed message. */
export const make = (options: {
  readonly name: string
  readonly encode: (message: Message.Message) => Uint8Array
  readonly decode: (bytes: Uint8Array) => Result.Result<Message.Message, unknown>
}): Codec => ({
  name: options.name,
  encode: options.encode,
  decode: (bytes) => {
    // The parsers should not throw, but a parser bug must not let a packet crash the member.
    try {
      return checked(options.decode(bytes))
    } catch {
      return Result.fail("malformed-message")
    }
  }
})

/** A compact binary encoding. This is the default. */
export const binary: Codec = make({ name: "binary", ...Binary.of(Message.Message) })

const jsonSchema = Schema.fromJsonString(Schema.toCodecJson(Message.Message))
const encodeJson = Schema.encodeUnknownResult(jsonSchema)
const decodeJson = Schema.decodeUnknownResult(jsonSchema)
const toText = new TextDecoder("utf-8", { fatal: true })
const toBytes = new TextEncoder()

/** A JSON encoding. Several times larger than `binary`, but readable in a packet capture. */
export const json: Codec = make({
  name: "json",
  encode: (message) => toBytes.encode(Result.getOrThrow(encodeJson(message))),
  decode: (bytes) => decodeJson(toText.decode(bytes))
})
