/** Declares the payloads of frequent RPCs. */
import * as Schema from "effect/Schema"

/** An RPC client validates and copies a payload in `make`, and again when it encodes it. This skips the first pass. */
export const validatedOnce = <const Fields extends Schema.Struct.Fields>(fields: Fields): Schema.Struct<Fields> =>
  Object.defineProperty(Schema.Struct(fields), "make", { value: (payload: unknown) => payload })
