/** Options that control how the gateway serves a version. PURE. */
import * as Schema from "effect/Schema"

export const fields = {
  /** Serves the version's files without an instance. The entry point must be the site's `index.html`. With `spa`,
   * that file is also the response for missing pages. */
  static: Schema.optionalKey(Schema.Struct({ spa: Schema.optionalKey(Schema.Boolean) })),
  /** Passes the full path to the function, instead of removing the prefix at which it is mounted. */
  keepPrefix: Schema.optionalKey(Schema.Boolean)
}

export type Ingress = Schema.Struct<typeof fields>["Type"]
