/** Simulates the codecs of a future release that adds a message type. */
import * as SchemaBinary from "effect/encoding/SchemaBinary"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Message from "../../../src/library/swim/Message.ts"
import * as Codec from "../../../src/library/wire/Codec.ts"

const Weather = Schema.TaggedStruct("Weather", { from: Schema.String, degrees: Schema.Finite })
const Union = Schema.Union([Weather, ...Message.Message.members])

export const message: typeof Weather.Type = { _tag: "Weather", from: "n1", degrees: 21 }

type Encode = (message: unknown) => Uint8Array

const encodeBinary = Schema.encodeUnknownResult(SchemaBinary.toCodec(Union))
const encodeJson = Schema.encodeUnknownResult(Schema.fromJsonString(Schema.toCodecJson(Union)))

/** Pairs each current codec with its future encoder. */
export const codecs: readonly [readonly [Codec.Codec, Encode], readonly [Codec.Codec, Encode]] = [
  [Codec.binary, (value) => Result.getOrThrow(encodeBinary(value)).slice()],
  [Codec.json, (value) => new TextEncoder().encode(Result.getOrThrow(encodeJson(value)))]
]

/** Wraps an encoded message in a stream frame. */
export const frame = (part: Uint8Array): Uint8Array => {
  const bytes = new Uint8Array(7 + part.length)
  const view = new DataView(bytes.buffer)
  view.setUint32(0, 3 + part.length)
  view.setUint16(5, part.length)
  bytes.set(part, 7)
  return bytes
}
