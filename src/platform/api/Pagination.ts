/** Paginates a list that is sorted by name, using `?limit=N&after=CURSOR`.
 *
 * The cursor is the last name on a page, so it stays valid as the list changes. If `limit` is omitted, the whole list
 * is returned. */
import * as Effect from "effect/Effect"
import { type AdminError, badRequest } from "./AdminError.ts"
import * as Schemas from "./Schemas.ts"

export interface Page<A> {
  readonly items: ReadonlyArray<A>
  /** The cursor for the next page, if there is one. */
  readonly next: string | undefined
}

/** The response header that contains the URL-encoded cursor for the next page. */
export const header = "X-Shoal-Next"

const maxCursor = 1000

/** Selects the requested page. `items` must be sorted by `nameOf`. */
export const of = <A>(
  query: { readonly get: (name: "limit" | "after") => string | null },
  items: ReadonlyArray<A>,
  nameOf: (item: A) => string
): Effect.Effect<Page<A>, AdminError> => {
  const limit = query.get("limit")
  const after = query.get("after")
  if (limit === null) {
    return after === null
      ? Effect.succeed({ items, next: undefined })
      : badRequest("the `after` parameter requires `limit`")
  }
  if (!/^\d{1,4}$/.test(limit) || Number(limit) < 1 || Number(limit) > Schemas.maxPage) {
    return badRequest(`the \`limit\` parameter must be an integer from 1 to ${Schemas.maxPage}`)
  }
  if (after !== null && after.length > maxCursor) return badRequest("the `after` parameter is not a valid cursor")
  const from = after === null ? 0 : findFirstIndex(items, (item) => nameOf(item) > after)
  const page = items.slice(from, from + Number(limit))
  const last = page.at(-1)
  const isLast = from + page.length >= items.length || last === undefined
  return Effect.succeed({ items: page, next: isLast ? undefined : nameOf(last) })
}

/** Finds the index of the first matching item by binary search. */
const findFirstIndex = <A>(items: ReadonlyArray<A>, holds: (item: A) => boolean): number => {
  let from = 0
  let to = items.length
  while (from < to) {
    const middle = (from + to) >> 1
    const item = items[middle]
    if (item !== undefined && holds(item)) to = middle
    else from = middle + 1
  }
  return from
}
