/** Finds the D1 migrations that a version has, and the live one lacks. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Manifest from "../../contract/Manifest.ts"
import { planFile } from "../../contract/protocol/WorkerdLink.ts"
import type { Bundles } from "./Bundles.ts"
import * as CatalogState from "./CatalogState.ts"
import { type Dependencies, readFile } from "./ExtractedAssets.ts"

const Plan = Schema.fromJsonString(Schema.Struct({
  databases: Schema.Array(
    Schema.Struct({ name: Schema.String, migrations: Schema.Array(Schema.Struct({ name: Schema.String })) })
  )
}))

const read = Effect.fnUntraced(function*(bundles: Bundles, digest: string) {
  const { databases } = yield* Schema.decodeUnknownEffect(Plan)(yield* readFile(bundles, digest, planFile))
  return new Set(databases.flatMap(({ migrations, name }) => migrations.map((each) => `${name}:${each.name}`)))
})

/** If a version cannot be read, any migration may be new. */
export const find = Effect.fnUntraced(function*(
  { bundles, recordStore }: Pick<Dependencies, "bundles" | "recordStore">,
  { bundle, name, options }: Pick<Manifest.Manifest, "bundle" | "name" | "options">
) {
  const live = CatalogState.liveManifest(recordStore.state, name)
  if (options?.workerd === undefined || live?.options?.workerd === undefined) return []
  if (options.workerd.schema === live.options.workerd.schema) return []
  return [...(yield* read(bundles, bundle)).difference(yield* read(bundles, live.bundle))]
}, Effect.orElseSucceed(() => ["any new migration"]))
