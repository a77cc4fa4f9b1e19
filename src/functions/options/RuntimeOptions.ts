/** The options that select how a version is run. PURE. */
import * as Schema from "effect/Schema"

/** Present if the version runs as its own process instead of as a bundle in a worker thread. */
export const Runtime = Schema.Literal("process")

/** Present if the version is a static site. If `spa` is set, `index.html` is served for any unknown page. */
export const Static = Schema.Struct({ spa: Schema.optionalKey(Schema.Boolean) })
