/** The catalog's record of the operator's URLs for alerts. A backup includes it. The latest write wins. PURE. */
import * as Schema from "effect/Schema"
import * as Manifest from "../../contract/Manifest.ts"
import { Format } from "../api/AlertSchemas.ts"
import * as Kind from "../catalog/Kind.ts"

export const name = Manifest.FunctionName.make("cluster")

/** Both URLs are encrypted. */
const Settings = Schema.Struct({
  webhook: Schema.NullOr(Schema.String),
  format: Format,
  heartbeat: Schema.NullOr(Schema.String),
  warnings: Schema.optionalKey(Schema.Boolean)
})
export type Settings = typeof Settings.Type

export const off: Settings = { webhook: null, format: "json", heartbeat: null }

export const settings = Kind.make({ name: "alerts", schema: Settings })
