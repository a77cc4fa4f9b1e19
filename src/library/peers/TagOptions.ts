/** Types for the `tags` option, which accepts plain strings or schema-encoded values. PURE. */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"

/** Tag values by name. */
export type Texts = Readonly<Record<string, string>>

/** The tags could not be set. `invalid`: they do not match their schema. `too-large`: they exceed the size limit.
 * `metadata`: the member's metadata is not a JSON object. Nothing changed. Fix the cause before retrying. */
export class TagsRefused extends Schema.TaggedError<TagsRefused>()("TagsRefused", {
  reason: Schema.Literals(["invalid", "too-large", "metadata"]),
  detail: Schema.String
}) {
  override get message(): string {
    return messages[this.reason](this.detail)
  }
}

const messages = {
  invalid: (detail: string) => `the tags do not match their schema: ${detail}`,
  "too-large": (detail: string) =>
    `the tags are too long: ${detail}; shorten their names and values, or send large values with a broadcast`,
  metadata: (detail: string) => `cannot set tags on this member: ${detail}; start it with tags instead of raw metadata`
}

/** The `tags` option of a member or node: a record of strings, or the result of `Tags.of`. */
export type Given = Texts | Typed

/** Typed tags, as returned by `Tags.of`. They are encoded as strings when the member's layer is built. */
export class Typed {
  /** @internal */
  readonly encode: () => Result.Result<Texts, TagsRefused>

  constructor(encode: () => Result.Result<Texts, TagsRefused>) {
    this.encode = encode
  }
}

/** Encodes a `tags` option as strings.
 * @internal */
export const texts = (given: Given): Result.Result<Texts, TagsRefused> =>
  given instanceof Typed ? given.encode() : Result.succeed(given)

/** Creates the error for tags that exceed the metadata limit.
 * @internal */
export const tooLarge = ({ bytes, limit }: { readonly bytes: number; readonly limit: number }): TagsRefused =>
  new TagsRefused({
    reason: "too-large",
    detail: `the member's metadata would be ${bytes} bytes, but the limit is ${limit}`
  })
