/** Tags: short texts that a member announces of itself, with the types of a schema.
 *
 * Job: writes the tags of one schema beside everything else that the member announces, and reads them from others.
 * Boundary: names and values travel as text, as `shoal members` shows them; where they stand is `PeerMeta`'s. */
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

/** A living member and its tags. */
export interface Tagged<A> {
  readonly member: Member
  readonly tags: A
}

/** Tags of one schema. */
export interface Tags<A> {
  /** For the setting `tags` of `NodeMember.layer` and `Node.layer`. */
  readonly of: (tags: A) => TagOptions.Typed
  /** Changes these tags of this member and announces them. Everything else that it announces stays. */
  readonly set: (tags: A) => Effect.Effect<void, TagOptions.TagsRefused, Membership>
  /** The tags of a member; none if it does not have all of them. */
  readonly read: (member: Pick<Member, "meta">) => Option.Option<A>
  /** The living members that have these tags, this one included. */
  readonly members: Effect.Effect<ReadonlyArray<Tagged<A>>, never, Membership>
  /** For the option `where` of `PeerRpc.client`. */
  readonly where: (accepts: (tags: A) => boolean) => (peer: { readonly tags: Texts }) => boolean
}

/** Tags that keep to `schema`, whose values are encoded as text, such as
 * `Schema.Struct({ zone: Schema.String, slots: Schema.NumberFromString })`. */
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
        return yield* new TagOptions.TagsRefused({ reason: "metadata", detail: "its metadata is not a JSON object" })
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
