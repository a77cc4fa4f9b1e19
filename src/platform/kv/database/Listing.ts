/** Reads the pages of listings. Deleted keys cost them nothing, but expired ones do until they have been swept. */
import * as KvLink from "../../../contract/protocol/KvLink.ts"
import * as Paths from "../Paths.ts"
import * as Rows from "./Rows.ts"
import type { Table } from "./Table.ts"

const maxSkippedSteps = 20

/** Returns the rows that fit in a page. With values, it ends with the one that exceeds the size, or that is in parts. */
export const fit = <A extends Rows.Header>(
  { limit, withValues }: KvLink.List,
  rows: ReadonlyArray<A>
): ReadonlyArray<A> => {
  let bytes = 0
  return rows.slice(0, limit).filter(({ blob, size }) => {
    const hasRoom = withValues !== true || bytes <= KvLink.pageValueBytes
    bytes += blob === null ? size ?? 0 : Infinity
    return hasRoom
  })
}

/** `next` is the path to continue after. */
export const toPage = (
  { isReversed, withValues }: KvLink.List,
  rows: ReadonlyArray<Rows.Header>,
  { next, valueOf }: { readonly next: string | undefined; readonly valueOf: (path: string) => Uint8Array | undefined }
): KvLink.Page => {
  const toKey = (row: Rows.Header) => {
    const value = withValues === true && row.blob === null ? valueOf(row.path) : undefined
    return value === undefined ? Rows.toKey(row) : { ...Rows.toKey(row), text: Buffer.from(value).toString() }
  }
  const isExtended = isReversed === true || withValues === true
  return { _tag: "Page", keys: rows.map(toKey), next: next && Paths.keyOf(next), ...isExtended && { isExtended } }
}

/** Returns the reader for one batch. Its listings share one allowance of skipped rows, so that a batch costs little more
 * than the keys that it asks for. Once that is spent, pages end early. */
export const make = (
  table: Pick<Table, "get" | "list">,
  { now, step }: { readonly now: number; readonly step: number }
): (listing: KvLink.List) => KvLink.Page => {
  let allowance = maxSkippedSteps * step

  return (listing) => {
    const { after, isReversed, limit, namespace, prefix } = listing
    const live: Array<Rows.Header> = []
    let next: string | undefined = after === undefined ? "" : Paths.of(namespace, after)
    // One more row than the limit shows whether there is another page.
    let size = limit + 1
    do {
      const rows = table.list(Paths.of(namespace, prefix), next, size, isReversed)
      const found = rows.filter((row) => Rows.isLive(row, now))
      live.push(...found)
      allowance -= rows.length - found.length
      next = rows[size - 1]?.path
      size = Math.max(size, Math.min(step, 4 * size))
    } while (next !== undefined && live.length <= limit && allowance > 0)

    const rows = fit(listing, live)
    if (live.length > rows.length) next = rows.at(-1)?.path
    return toPage(listing, rows, { next, valueOf: (path) => table.get(path)?.value })
  }
}
