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

/** A schema that accepts every `Body` and names no field, however deeply nested, that `Body` lacks. */
export type Reads<Body, A, I> =
  & Schema.Codec<A, I>
  & ([Body] extends [I] ? unknown : { readonly mustAccept: Body })
  & ([Undeclared<I, Body>] extends [never] ? unknown : { readonly undeclaredField: Undeclared<I, Body> })

/** Finds misspelled optional fields, which assignability alone would allow. */
type Undeclared<I, Body> = Schema.Json extends I ? never
  : I extends ReadonlyArray<infer Item> ? Undeclared<Item, Extract<Body, ReadonlyArray<unknown>>[number]>
  : I extends object ?
    { [K in keyof I]-?: [Get<Body, K>] extends [never] ? K : Undeclared<I[K], Get<Body, K>> }[keyof I]
  : never

type Get<Body, K> = Body extends object ? K extends keyof Body ? Body[K] : never : never
