/** Schema-typed member tags. They are stored as strings in the member's metadata and appear in `shoal members`. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { Membership } from "../membership/Membership.ts"
import { isActive, type Member } from "../swim/Member.ts"
import * as PeerMeta from "./PeerMeta.ts"
import * as TagOptions from "./TagOptions.ts"

export { type Given, TagsRefused, type Texts, Typed } from "./TagOptions.ts"

type Texts = TagOptions.Texts

/** A live member and its decoded tags. */
export interface Tagged<A> {
  readonly member: Member
  readonly tags: A
}

/** Reads and writes the tags described by one schema. */
export interface Tags<A> {
  /** Creates a value for the `tags` option of `NodeMember.layer` or `Node.layer`. */
  readonly of: (tags: A) => TagOptions.Typed
  /** Updates and advertises this member's tags. Existing tags that the schema does not define are preserved. */
  readonly set: (tags: A) => Effect.Effect<void, TagOptions.TagsRefused, Membership>
  /** Decodes a member's tags. Returns `None` if they do not match the schema. */
  readonly read: (member: Pick<Member, "meta">) => Option.Option<A>
  /** The live members whose tags match the schema, including this one. */
  readonly members: Effect.Effect<ReadonlyArray<Tagged<A>>, never, Membership>
  /** Creates a filter for the `where` option of `PeerRpc.client`. */
  readonly where: (accepts: (tags: A) => boolean) => (peer: { readonly tags: Texts }) => boolean
}

/** Defines typed tags. Every field in `schema` must encode to a string.
 *
 * @example
 * const Placement = Tags.define(Schema.Struct({ zone: Schema.String, slots: Schema.NumberFromString })) */
export const define = <A>(schema: Schema.Codec<A, Texts>): Tags<A> => {
  const decode = Schema.decodeUnknownResult(schema)
  const encodeValue = Schema.encodeUnknownResult(schema)
  const encode = (tags: A) =>
    Result.mapError(
      encodeValue(tags),
      ({ message }) => new TagOptions.TagsRefused({ reason: "invalid", detail: message })
    )
  const read = (member: Pick<Member, "meta">) => Result.getSuccess(decode(PeerMeta.read(member.meta).tags ?? {}))
  return {
    of: (tags) => new TagOptions.Typed(() => encode(tags)),
    set: Effect.fnUntraced(function*(tags) {
      const texts = yield* Effect.fromResult(encode(tags))
      const { self, updateMetadata } = yield* Membership
      if (PeerMeta.write((yield* self).meta, {}) === undefined) {
        return yield* new TagOptions.TagsRefused({
          reason: "metadata",
          detail: "the member's metadata is not a JSON object"
        })
      }
      const change = (meta: Uint8Array) => {
        const rest = { ...PeerMeta.read(meta).tags }
        const before = Option.flatMap(read({ meta }), (known) => Result.getSuccess(encode(known)))
        for (const name of Object.keys(Option.getOrElse(before, () => ({})))) delete rest[name]
        return PeerMeta.write(meta, { tags: { ...rest, ...texts } }) ?? meta
      }
      yield* Effect.mapError(updateMetadata(change), TagOptions.tooLarge)
    }),
    read,
    members: Effect.gen(function*() {
      const members = yield* (yield* Membership).members
      return members.flatMap((member) => {
        const tags = isActive(member.status) ? read(member) : Option.none()
        return Option.isSome(tags) ? [{ member, tags: tags.value }] : []
      })
    }),
    where: (accepts) => ({ tags }) => {
      const decoded = decode(tags)
      return Result.isSuccess(decoded) && accepts(decoded.success)
    }
  }
}
