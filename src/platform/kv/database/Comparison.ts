/** Compares two copies, either by ranges or at the paths that their logs name. The same comparison fills a new copy,
 * updates one that returns, and merges one that has diverged. */
import * as Version from "../../../library/cluster/state/Version.ts"
import * as Entries from "../../../library/replicated/Entries.ts"
import * as Merge from "../../../library/replicated/Merge.ts"
import * as CopyState from "../CopyState.ts"
import type { Batch, Changes, Difference, Range, Row } from "../KvSchemas.ts"
import * as Paths from "../Paths.ts"
import * as Rows from "./Rows.ts"
import type { Table } from "./Table.ts"

const maxBytes = 1024 * 1024

export const range = (table: Table, after: string, size: number): Range => {
  const found = table.identify(after, undefined, size)
  return { after, last: found[size - 1]?.path, ids: found.map(({ id }) => id).join() }
}

export interface Compared extends Difference {
  /** How many of this copy's rows were compared. */
  readonly count: number
}

/** May end before the range does, to limit its size. */
export const compare = (table: Table, { after, ids, last }: Range, size: number): Compared => {
  const lacking = new Set(ids.split(","))
  const found = table.identify(after, last, size)
  const rows: Array<Row> = []
  let end = found[size - 1]?.path ?? last
  let bytes = 0
  let count = 0
  for (const { id, path } of found) {
    count++
    if (lacking.delete(id)) continue
    const row = table.get(path)
    if (row === undefined) throw new Rows.Damage("its index is out of order")
    rows.push(row)
    bytes += row.value.length
    if (bytes < maxBytes) continue
    end = path
    break
  }
  return { after, last: end, ids: [...lacking].join(), rows, count }
}

/** Returns the changes that make this copy equal to the other. */
export const mirror = (table: Table, { after, ids, last, rows }: Difference, size: number): Changes => {
  if (ids === "") return { rows, removed: [] }
  const lacking = new Set(ids.split(","))
  const replaced = new Set(rows.map(({ path }) => path))
  const removed = table.identify(after, last, size).filter(({ id, path }) => lacking.has(id) && !replaced.has(path))
  return { rows, removed: removed.map(({ path }) => path) }
}

/** Returns the rows at the first of some paths. It may end early, to limit its size. */
export const lookUp = (table: Table, paths: ReadonlyArray<string>): Changes => {
  const rows: Array<Row> = []
  const removed: Array<string> = []
  let bytes = 0
  for (const path of paths) {
    const row = table.get(path)
    if (row === undefined) removed.push(path)
    else rows.push(row)

    bytes += row?.value.length ?? 0
    if (bytes >= maxBytes) break
  }
  return { rows, removed }
}

/** Leaves out the changes that this copy already has. */
export const unseen = (table: Table, { removed, rows }: Changes): Changes => ({
  rows: rows.filter(({ checksum, path, sequence }) => {
    const own = table.get(path)
    return own?.checksum !== checksum || own.sequence !== sequence
  }),
  removed: removed.filter((path) => table.get(path) !== undefined)
})

/** Two writes always differ, because equal counters may each hold an increment that the other lacks. */
const toEntry = (path: string, row: Row | undefined, now: number): Entries.Entry =>
  row === undefined ? Entries.absent(path) : Entries.make(path, Rows.isLive(row, now) ? Rows.versionOf(row) : null, row)

const toConflict = (loser: Row, dot: Version.Dot): Row => {
  const { expiresAt, metadata, path, size, value } = loser
  const key: Paths.Conflict = [
    Paths.namespaceOf(path),
    Paths.keyOf(path),
    Rows.versionOf(loser),
    size === null,
    expiresAt
  ]
  return Rows.make(Paths.of(Paths.conflicts, JSON.stringify(key)), dot, { value, metadata, blob: Rows.blobOf(loser) })
}

export interface Sides {
  readonly term: string
  readonly now: number
  readonly other: CopyState.History
}

/** Turns the other copy's differences into a batch that keeps every discarded value. If that would be too large, it
 * covers only some of them, and the range must be compared again. */
export const merge = (
  table: Table,
  state: CopyState.CopyState,
  changes: Changes,
  { now, other, term }: Sides
): { readonly batch: Batch; readonly isWhole: boolean } => {
  const own = CopyState.historyOf(state)
  const resolve = Merge.make(own.version, other.version)
  const theirRows = new Map(changes.rows.map((row) => [row.path, row]))
  const rows: Array<Row> = []
  const removed: Array<string> = []
  let sequence = 1 + Math.max(state.sequence, ...changes.rows.map((row) => row.sequence))
  let bytes = 0
  for (const path of [...theirRows.keys(), ...changes.removed]) {
    const ours = table.get(path)
    const theirs = theirRows.get(path)
    // A copy whose fill never finished can still have an interrupted batch, and a part of that could tear a commit.
    // If the other history has the row, a side that went on after a recovery may have acknowledged it.
    if (theirs !== undefined && CopyState.hasDropped(own, theirs) && !Version.covers(other.version, theirs)) continue

    const { change, isConflict } = resolve(toEntry(path, ours, now), toEntry(path, theirs, now))
    // Whatever the clocks say, a write from a term that this copy has left behind is the earlier one.
    const isOvertaken = isConflict && theirs !== undefined && CopyState.continues(own, theirs.writer)
    const takesTheirs = change !== undefined && !isOvertaken
    if (takesTheirs && theirs !== undefined) rows.push(theirs)
    else if (takesTheirs) removed.push(path)
    const loser = takesTheirs ? ours : theirs
    if (!isConflict || loser === undefined || Paths.isInternal(path) || (loser.expiresAt ?? Infinity) <= now) continue
    rows.push(toConflict(loser, { writer: term, sequence: ++sequence }))
    if (takesTheirs) bytes += loser.value.length
    if (bytes > maxBytes) break
  }
  const previous = state.sequence
  const batch = { rows, removed, previous, sequence: rows.length + removed.length > 0 ? sequence : previous }
  return { batch, isWhole: bytes <= maxBytes }
}

/** The batch that reports rows as discarded. */
export const discard = (
  { sequence: previous }: CopyState.CopyState,
  term: string,
  rows: ReadonlyArray<Row>
): Batch => ({
  rows: rows.map((row, i) => toConflict(row, { writer: term, sequence: previous + i + 1 })),
  removed: [],
  previous,
  sequence: previous + rows.length
})

/** The batch that ends a merge. Only now may this copy claim to have seen the other's writes. */
export const conclude = (state: CopyState.CopyState, other: CopyState.History): Batch => ({
  rows: [],
  removed: [],
  previous: state.sequence,
  sequence: 1 + Math.max(state.sequence, Version.latest(other.version)),
  history: CopyState.join(state.history ?? CopyState.noHistory, other)
})
