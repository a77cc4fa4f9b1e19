/** Reads the pages of listings. Deleted keys cost them nothing, but expired ones do until they have been swept. */
import type * as KvLink from "../../functions/protocol/KvLink.ts"
import * as Paths from "../Paths.ts"
import * as Rows from "./Rows.ts"
import type { Table } from "./Table.ts"

const maxSkippedSteps = 20

/** Returns the reader for one batch. Its listings share one allowance of skipped rows, so that a batch costs little more
 * than the keys that it asks for. Once that is spent, pages end early. */
export const make = (
  table: Pick<Table, "list">,
  { now, step }: { readonly now: number; readonly step: number }
): (listing: KvLink.List) => KvLink.Page => {
  let allowance = maxSkippedSteps * step

  return ({ after, limit, namespace, prefix }) => {
    const live: Array<Rows.Header> = []
    let next: string | undefined = after === undefined ? "" : Paths.of(namespace, after)
    // One more row than the limit shows whether there is another page.
    let size = limit + 1
    do {
      const rows = table.list(Paths.of(namespace, prefix), next, size)
      const found = rows.filter((row) => Rows.isLive(row, now))
      live.push(...found)
      allowance -= rows.length - found.length
      next = rows[size - 1]?.path
      size = Math.max(size, Math.min(step, 4 * size))
    } while (next !== undefined && live.length <= limit && allowance > 0)

    if (live.length > limit) next = live[limit - 1]?.path
    return { _tag: "Page", keys: live.slice(0, limit).map(Rows.toKey), next: next && Paths.keyOf(next) }
  }
}
