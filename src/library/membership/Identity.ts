/** Schema-typed member identities, with a rule for name conflicts.
 *
 * An identity is fixed for the life of a member, and is stored in the `identity` field of its JSON metadata. */
import * as Base64 from "effect/encoding/Base64"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type * as Member from "../swim/Member.ts"

/** Options for `define`. Use the same definition on every member. */
export interface Options<A, I> {
  readonly schema: Schema.Codec<A, I>
  /** Derives the member's name. Two live members with the same name are in conflict. */
  readonly name: (identity: A) => string
  /** Whether `self` wins a name conflict against `other`. Must be a pure function. The older member keeps the name if
   * this option is omitted, or if the function returns the same result with its arguments swapped. */
  readonly wins?: ((self: A, other: A) => boolean) | undefined
}

/** The value of a member's `identity` option. Create it with the `of` method of an `Identity`. */
export interface Local {
  /** On success, a function that adds the identity to the member's metadata. On failure, the reason that the identity
   * does not match its schema. */
  readonly attach: Result.Result<(meta: Uint8Array) => Uint8Array, string>
  readonly precedence: Member.Precedence
}

/** Creates and reads the identities described by one schema. */
export interface Identity<A> {
  /** Returns the `name` and `identity` options for `NodeMember.layer` or `Membership.layer`. */
  readonly of: (identity: A) => { readonly name: string; readonly identity: Local }
  /** Decodes a member's identity. Returns `None` if the identity is missing or does not match the schema. */
  readonly read: (member: Pick<Member.Member, "meta">) => Option.Option<A>
}

const decodeFields = Schema.decodeUnknownOption(Schema.fromJsonString(Schema.Record(Schema.String, Schema.Json)))

const fieldsOf = (meta: Uint8Array): Readonly<Record<string, Schema.Json>> =>
  meta.length === 0
    ? {}
    : Option.getOrElse(decodeFields(new TextDecoder().decode(meta)), () => ({ metadata: Base64.encode(meta) }))

/** Defines an identity type.
 *
 * @example
 * const Device = Identity.define({
 *   schema: Schema.Struct({ serial: Schema.String, generation: Schema.Int }),
 *   name: ({ serial }) => serial,
 *   wins: (self, other) => self.generation > other.generation
 * })
 * NodeMember.layer(Device.of({ serial: "pump-7", generation: 2 })) */
export const define = <A, I>({ name, schema, wins = () => false }: Options<A, I>): Identity<A> => {
  const json = Schema.toCodecJson(schema)
  const encode = Schema.encodeResult(json)
  const decode = Schema.decodeUnknownOption(json)
  const read: Identity<A>["read"] = ({ meta }) => decode(fieldsOf(meta)["identity"])
  const precedence: Member.Precedence = (self, other) =>
    Option.getOrElse(
      Option.zipWith(read(self), read(other), (a, b) => Number(wins(a, b)) - Number(wins(b, a))),
      () => 0
    )
  return {
    read,
    of: (value) => {
      const attach = Result.mapBoth(encode(value), {
        onFailure: ({ message }) => message,
        onSuccess: (identity) => (meta: Uint8Array) =>
          new TextEncoder().encode(JSON.stringify({ ...fieldsOf(meta), identity }))
      })
      return { name: name(value), identity: { attach, precedence } }
    }
  }
}
