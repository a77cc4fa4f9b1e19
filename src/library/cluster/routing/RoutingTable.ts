/** A CRDT that records where each function version is warm. PURE.
 *
 * Each process writes only its own entries, and a merge keeps the entry with the higher counter. Readers filter out
 * inactive processes. When a process stops running a version, it marks the entry as withdrawn. The master eventually
 * drops withdrawn entries, and records a watermark so that they cannot reappear. Invariants: R5 (`digest`). */
import type { BootId, MemberId, Run } from "../../swim/Member.ts"
import * as TextHash from "../../swim/TextHash.ts"

export interface Entry {
  readonly version: string
  readonly node: MemberId
  readonly bootId: BootId
  /** Increases whenever the node changes any of its entries. */
  readonly counter: number
  /** False once the node has stopped running the version. */
  readonly live: boolean
}

interface Writer {
  /** All of this process's versions share this object, so that it stays in the CPU cache during lookups. */
  readonly run: Run
  /** The hash seed for this writer's entries. */
  readonly hash: number
  readonly entries: Map<string, Entry>
  readonly withdrawn: Set<string>
  live: number
  /** The highest counter seen. */
  newest: number
  /** The garbage collection watermark. `merge` adds a new entry only if its counter is higher than this value. */
  floor: number
}

export interface RoutingTable {
  readonly writers: Map<string, Writer>
  /** The processes that run each version. If there is only one process, it is stored without an array to avoid a CPU
   * cache miss. */
  readonly versions: Map<string, Run | Array<Run>>
  /** Caches the last writer, since entries arrive grouped by process. */
  recent: Writer | undefined
  size: number
  hash: number
  /** The number of entries rejected because the table was full. */
  refused: number
}

/** Selects the withdrawn entries of one process whose counters are at most `counter`. */
export interface Collected extends Run {
  readonly counter: number
}

/** Entries beyond the per-process or total limit are rejected. */
export const maxPerWriter = 131_072
export const maxEntries = 1_048_576

export const make = (): RoutingTable => ({
  writers: new Map(),
  versions: new Map(),
  recent: undefined,
  size: 0,
  hash: 0,
  refused: 0
})

export const runKey = (run: Run): string => `${run.bootId}/${run.id}`

const entryHash = ({ hash }: Writer, { counter, live, version }: Entry): number => {
  const named = TextHash.finish(TextHash.absorb(version, hash))
  const counted = TextHash.finish(named ^ counter) // XOR uses the low 32 bits.
  return TextHash.finish(counted ^ (Math.floor(counter / 2 ** 32) * 2 + Number(live)))
}

/** Positive if `a` replaces `b`. Counters should never tie, but a withdrawal wins if they do. */
export const compareEntry = (a: Entry, b: Entry): number => a.counter - b.counter || Number(b.live) - Number(a.live)

const knownWriter = (self: RoutingTable, id: MemberId, bootId: BootId): Writer | undefined => {
  const { recent } = self
  if (recent !== undefined && recent.run.bootId === bootId && recent.run.id === id) return recent
  return self.recent = self.writers.get(`${bootId}/${id}`)
}

const writerOf = (self: RoutingTable, { bootId, id }: Run): Writer => {
  const known = knownWriter(self, id, bootId)
  if (known !== undefined) return known
  const writer: Writer = {
    run: { id, bootId },
    hash: TextHash.absorb(`${bootId} ${id} `),
    entries: new Map(),
    withdrawn: new Set(),
    live: 0,
    newest: 0,
    floor: 0
  }
  self.writers.set(`${bootId}/${id}`, writer)
  return writer
}

/** Merges an entry into the table, and calls `replaced` with the entry that it overwrites, if any. Returns false if
 * the new entry is a duplicate or out of date, or if the table is full. */
export const merge = (self: RoutingTable, entry: Entry, replaced?: (former: Entry) => void): boolean => {
  const before = knownWriter(self, entry.node, entry.bootId)
  const known = before?.entries.get(entry.version)
  if (known !== undefined && compareEntry(entry, known) <= 0) return false
  if (known === undefined && before !== undefined && entry.counter <= before.floor) return false
  if (known === undefined && (self.size >= maxEntries || (before?.entries.size ?? 0) >= maxPerWriter)) {
    self.refused++
    return false
  }
  const writer = before ?? writerOf(self, { id: entry.node, bootId: entry.bootId })
  if (known === undefined) self.size++
  else self.hash ^= entryHash(writer, known)
  self.hash ^= entryHash(writer, entry)
  writer.live += Number(entry.live) - Number(known?.live ?? false)
  writer.newest = Math.max(writer.newest, entry.counter)
  writer.entries.set(entry.version, entry)
  if (!entry.live) writer.withdrawn.add(entry.version)
  else if (known?.live === false) writer.withdrawn.delete(entry.version)
  if (entry.live !== (known?.live ?? false)) index(self, entry.version, writer.run, entry.live)
  if (known !== undefined) replaced?.(known)
  return true
}

const isList = (row: Run | Array<Run>): row is Array<Run> => Array.isArray(row)

/** The live entries of a version. */
export const live = (self: RoutingTable, version: string): ReadonlyArray<Entry> => {
  const row = self.versions.get(version) ?? []
  return (isList(row) ? row : [row]).flatMap((run) => self.writers.get(runKey(run))?.entries.get(version) ?? [])
}

/** Adds a process to the version index or removes it. */
const index = (self: RoutingTable, version: string, run: Run, isLive: boolean): void => {
  const row = self.versions.get(version)
  if (isLive) {
    if (row === undefined) self.versions.set(version, run)
    else if (isList(row)) row.push(run)
    else self.versions.set(version, [row, run])
  } else if (row === run) self.versions.delete(version)
  else if (row !== undefined && isList(row)) {
    row.splice(row.indexOf(run), 1)
    const [first] = row
    if (row.length === 1 && first !== undefined) self.versions.set(version, first)
  }
}

/** Merges entries and returns those that changed the table. */
export const mergeAll = (self: RoutingTable, entries: Iterable<Entry>): Array<Entry> => {
  const changed: Array<Entry> = []
  for (const entry of entries) if (merge(self, entry)) changed.push(entry)
  return changed
}

/** Removes all of a process's entries. Returns false if the process is unknown. */
export const erase = (self: RoutingTable, run: Run): boolean => {
  const writer = self.writers.get(runKey(run))
  if (writer === undefined) return false
  for (const entry of writer.entries.values()) {
    self.hash ^= entryHash(writer, entry)
    self.size--
    if (entry.live) index(self, entry.version, writer.run, false)
  }
  self.writers.delete(runKey(run))
  self.recent = undefined
  return true
}

/** Drops a process's withdrawn entries up to `counter`, and returns how many were dropped. */
export const collect = (self: RoutingTable, { counter, ...run }: Collected): number => {
  const writer = self.writers.get(runKey(run))
  if (writer === undefined) return 0
  let dropped = 0
  for (const version of writer.withdrawn) {
    const entry = writer.entries.get(version)
    if (entry === undefined || entry.counter > counter) continue
    self.hash ^= entryHash(writer, entry)
    self.size--
    writer.entries.delete(version)
    writer.withdrawn.delete(version)
    dropped++
  }
  if (dropped > 0) writer.floor = Math.max(writer.floor, counter)
  return dropped
}

/** Returns each process's garbage collection watermark. */
export const floors = (self: RoutingTable): Array<Collected> => {
  const out: Array<Collected> = []
  for (const { floor, run } of self.writers.values()) if (floor > 0) out.push({ ...run, counter: floor })
  return out
}

/** Adopts another table's watermark. Call this after merging that table's entries. */
export const raise = (self: RoutingTable, { counter, ...run }: Collected): void => {
  const writer = writerOf(self, run)
  writer.floor = Math.max(writer.floor, counter)
}

/** For each process with at least one withdrawn entry, returns the highest counter seen from that process. */
export const withdrawals = (self: RoutingTable): Array<Collected> => {
  const out: Array<Collected> = []
  for (const { newest, run, withdrawn } of self.writers.values()) {
    if (withdrawn.size > 0) out.push({ ...run, counter: newest })
  }
  return out
}

/** Returns the processes on which the version is warm, filtered by the `counts` predicate and sorted by ID. */
export const nodes = (self: RoutingTable, version: string, counts: (run: Run) => boolean): Array<Run> => {
  const row = self.versions.get(version)
  if (row === undefined) return []
  if (!isList(row)) return counts(row) ? [row] : []
  return row.filter(counts).sort((a, b) => a.id < b.id ? -1 : a.id > b.id ? 1 : a.bootId - b.bootId)
}

/** Returns the number of live entries across the processes that match the `counts` predicate. */
export const count = (self: RoutingTable, counts: (run: Run) => boolean): number => {
  let total = 0
  for (const writer of self.writers.values()) if (counts(writer.run)) total += writer.live
  return total
}

/** Counts one process's live entries. */
export const liveOf = (self: RoutingTable, run: Run): number => self.writers.get(runKey(run))?.live ?? 0

export const runs = (self: RoutingTable): Array<Run> => Array.from(self.writers.values(), ({ run }) => run)

/** A fingerprint for comparing tables, with a collision probability of 1 in 2^32. */
export const digest = (self: RoutingTable): { readonly size: number; readonly hash: number } => ({
  size: self.size,
  hash: self.hash >>> 0
})

/** Returns all entries, including withdrawn ones. Copying whole maps is three times faster than copying entry by
 * entry. */
export const entries = (self: RoutingTable): Array<Entry> => {
  const none: Array<Entry> = []
  return none.concat(...Array.from(self.writers.values(), (writer) => [...writer.entries.values()]))
}
