/** Pages of a long list, which is in the order of its names: `?limit=N` gives the first, `&after=CURSOR` the one behind it. PURE.
 *
 * Boundary: without `limit` a list is whole, as programs of release 0.1.0 expect it. The cursor is the last name of a page, so one
 * stays good while the list changes. */
import * as Result from "effect/Result"
import * as Schemas from "./Schemas.ts"

export interface Page<A> {
  readonly items: ReadonlyArray<A>
  /** of the next page; undefined with the last one */
  readonly next: string | undefined
}

/** The header that has the cursor of the next page, ready for a query. */
export const header = "X-Shoal-Next"

const maxCursor = 1000

/** The page that a query asks for, of items that are sorted by `nameOf`; fails with what is wrong in the query. */
export const of = <A>(
  query: string,
  items: ReadonlyArray<A>,
  nameOf: (item: A) => string
): Result.Result<Page<A>, string> => {
  const asked = new URLSearchParams(query)
  const limit = asked.get("limit")
  const after = asked.get("after")
  if (limit === null) {
    return after === null ? Result.succeed({ items, next: undefined }) : Result.fail("after: needs a limit beside it")
  }
  if (!/^\d{1,4}$/.test(limit) || Number(limit) < 1 || Number(limit) > Schemas.maxPage) {
    return Result.fail(`limit: expected a whole number from 1 to ${Schemas.maxPage}`)
  }
  if (after !== null && after.length > maxCursor) return Result.fail("after: not a cursor of this list")
  const from = after === null ? 0 : behind(items, (item) => nameOf(item) > after)
  const page = items.slice(from, from + Number(limit))
  const last = page.at(-1)
  const isLast = from + page.length >= items.length || last === undefined
  return Result.succeed({ items: page, next: isLast ? undefined : nameOf(last) })
}

/** Where the items begin for which it holds; it holds for all behind the first. */
const behind = <A>(items: ReadonlyArray<A>, holds: (item: A) => boolean): number => {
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
