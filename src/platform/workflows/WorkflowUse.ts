/** Lets a cluster without workflows skip loading their code. */
import * as Effect from "effect/Effect"
import { Catalog } from "../catalog/Catalog.ts"

/** Whether any retained version has transactions, which workflows need. */
export const isPossible: Effect.Effect<boolean, never, Catalog> = Catalog.use(({ list }) =>
  Effect.map(
    list,
    (all) => all.some(({ versions }) => versions.some(({ manifest }) => manifest.options?.transactions === true))
  )
)
