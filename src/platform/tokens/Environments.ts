/** Keeps a token for previews away from the environments that are deployed as previews. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { Owner } from "../../contract/options/Options.ts"
import type { Grant } from "../../contract/protocol/Grant.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as Kind from "../catalog/Kind.ts"

/** Reads two fields of a `ProjectRecord`, which belongs to a higher layer. Never write with it. */
const view = Kind.make({
  name: "project",
  schema: Schema.Struct({ owner: Owner, isEnvironment: Schema.optionalKey(Schema.Boolean) })
})

/** Adds its project's environments to a token for previews. Reads the local catalog. */
export const exclude = <G extends Grant>(grant: G): Effect.Effect<G, never, Catalog> =>
  grant.previewsOnly !== true ?
    Effect.succeed(grant) :
    Catalog.use(({ values }) =>
      Effect.map(values(view), (records) => {
        const own = records.filter(([, { isEnvironment, owner }]) =>
          isEnvironment === true && owner.name === grant.project
        )
        return { ...grant, environments: own.flatMap(([, { owner }]) => owner.preview ?? []) }
      })
    )
