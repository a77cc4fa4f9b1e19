/** Lets a cluster that cannot have workflows skip loading their code. */
import * as Effect from "effect/Effect"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import { Catalog } from "../catalog/Catalog.ts"

/** Whether any retained version has a binding with transactions, which workflows need. */
export const isPossible: Effect.Effect<boolean, never, Catalog> = Catalog.use(({ list }) =>
  Effect.map(
    list,
    (all) =>
      all.some(({ versions }) =>
        versions.some(({ manifest }) => manifest.options?.kv !== undefined && KvNames.hasTransactions(manifest))
      )
  )
)
