/** Compact binary serialization. Uses the `SchemaBinary` layout in which every field has a header, so that older
 * versions of Shoal can skip unknown fields. PURE. */
import * as SchemaBinary from "effect/encoding/SchemaBinary"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"

export interface Binary<A> {
  readonly encode: (value: A) => Uint8Array
  readonly decode: (bytes: Uint8Array) => Result.Result<A, Schema.SchemaError>
}

export const of = <A, I>(schema: Schema.Codec<A, I>): Binary<A> => {
  const codec = SchemaBinary.toCodec(schema)
  const encode = Schema.encodeUnknownResult(codec)
  const decode = Schema.decodeUnknownResult(codec)
  return {
    // Copy the bytes out of the encoder's shared buffer, since callers keep them.
    encode: (value) => Result.getOrThrow(encode(value)).slice(),
    decode: (bytes) => decode(bytes)
  }
}
