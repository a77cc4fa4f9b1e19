/** Derives the CLI's response schemas from those of the admin API. PURE.
 *
 * A node may be older or newer than the CLI, so its responses may have different fields or enum values. Commands
 * therefore decode only the fields they use, and read enums as plain strings. */
import * as Schema from "effect/Schema"
import * as Struct from "effect/Struct"

export const pick = <Fields extends Schema.Struct.Fields, Key extends keyof Fields>(
  schema: { readonly fields: Fields },
  ...keys: ReadonlyArray<Key>
): Schema.Struct<Pick<Fields, Key>> => Schema.Struct(Struct.pick(schema.fields, keys) as Pick<Fields, Key>)
