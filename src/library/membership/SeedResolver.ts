/** Gives a transport's `dial` the function that lists a seed's addresses. */
import type { Dial } from "./Transport.ts"

/** A proxy or a copy of `dial` may route by the seed's name, so neither inherits the resolver. */
export const attach = (dial: Dial, resolve: Dial["resolve"]): Dial =>
  Object.defineProperty(dial, "resolve", {
    get(this: Dial): Dial["resolve"] {
      return this === dial ? resolve : undefined
    }
  })
