/** The options that select how a version is run. PURE. */
import * as Schema from "effect/Schema"

/** Present if the version runs as its own process instead of as a bundle in a worker thread. */
export const Runtime = Schema.Literal("process")

/** Present if the version is a static site. If `spa` is set, `index.html` is served for any unknown page. */
export const Static = Schema.Struct({ spa: Schema.optionalKey(Schema.Boolean) })

/** A slash-separated path that stays inside the function's files. */
const Directory = Schema.String.check(
  Schema.makeFilter((path: string) =>
    path.length <= 1000 && path.split("/").every((name) => /^(?!\.\.?$)[^\0\\]+$/.test(name))
      ? undefined
      : "expected a relative path with no . or .. segments"
  )
)

export const fileFields = {
  /** A directory of public files, which the gateway serves without calling the function. */
  staticDirectory: Schema.optionalKey(Directory),
  /** The directory of an app's hashed assets, and the URL path at which the app serves it. The gateway uses it to keep
   * these assets available while another version is live. */
  hashedAssets: Schema.optionalKey(Schema.Struct({
    directory: Directory,
    path: Schema.String.check(Schema.isPattern(/^(?:\/[^/]+)+$/), Schema.isMaxLength(1000))
  }))
}
