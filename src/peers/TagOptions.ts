/** Tags as settings give them: texts by name, or values that a schema turns into texts. PURE. */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"

/** Texts by name. */
export type Texts = Readonly<Record<string, string>>

/** The tags cannot be announced. `invalid`: they do not fit their schema. `too-large`: there is no room for them. `metadata`: this
 * member announces metadata that holds no tags. Fault: the caller. State: unchanged. Retry: with other tags. */
export class TagsRefused extends Schema.TaggedError<TagsRefused>()("TagsRefused", {
  reason: Schema.Literals(["invalid", "too-large", "metadata"]),
  detail: Schema.String
}) {
  override get message(): string {
    return sentences[this.reason](this.detail)
  }
}

const sentences = {
  invalid: (detail: string) => `the tags do not match their schema: ${detail}`,
  "too-large": (detail: string) =>
    `the tags are too long: ${detail}; shorten their names and values, or send large values with a broadcast`,
  metadata: (detail: string) =>
    `cannot set tags on this member: ${detail}; start it with tags instead of raw metadata`
}

/** Tags for the setting `tags` of a member or a node: texts by name, or what `Tags.of` makes of typed values. */
export type Given = Texts | Typed

/** Typed tags that a layer encodes when it is built. */
export class Typed {
  /** @internal */
  readonly encode: () => Result.Result<Texts, TagsRefused>

  constructor(encode: () => Result.Result<Texts, TagsRefused>) {
    this.encode = encode
  }
}

/** @internal The texts of a setting. */
export const texts = (given: Given): Result.Result<Texts, TagsRefused> =>
  given instanceof Typed ? given.encode() : Result.succeed(given)

/** @internal What is over the size of all that a member announces. */
export const tooLarge = ({ bytes, limit }: { readonly bytes: number; readonly limit: number }): TagsRefused =>
  new TagsRefused({
    reason: "too-large",
    detail: `the member's metadata would be ${bytes} bytes, but the limit is ${limit}`
  })
