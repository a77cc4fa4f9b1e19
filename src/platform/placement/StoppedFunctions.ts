/** Takes functions offline and back online, by writing their `Maintenance` records. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import type * as Manifest from "../../contract/Manifest.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as Maintenance from "./Maintenance.ts"

/** Stops a function if there is a `message` for its visitors, and otherwise starts it. */
export const set = Effect.fnUntraced(function*(name: Manifest.FunctionName, message: string | null) {
  const catalog = yield* Catalog
  const current = Option.getOrUndefined(yield* catalog.value(Maintenance.kind, name))?.message ?? null
  if (current !== null || message !== null) {
    yield* catalog.update(Maintenance.kind, name, () => Result.succeed({ message }))
  }
})
