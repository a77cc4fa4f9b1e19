/** A member's entries of one state, with a log of the latest changes. PURE.
 *
 * A table is either a full copy or a cache, which holds only the keys that the member has read. */
import * as Bounded from "../../os/Bounded.ts"
import * as Version from "../cluster/state/Version.ts"
import { type Entries, type Entry, sizeOf } from "./Entries.ts"

/** A point in a state's history. */
export interface Position {
  readonly version: Version.Version
  /** When the version was last known to be the master's latest, on this member's monotonic clock. */
  readonly confirmedAt: number
}

/** The changes that lead to a position. */
export interface Batch extends Position {
  readonly entries: ReadonlyArray<Entry>
}

/** A reader that falls further behind than the log needs a snapshot. */
const maxLog = { batches: 1024, entries: 200_000, size: 16 * 1024 * 1024 }
const maxCached = 10_000
/** Handling this many entries blocks the event loop for only a few milliseconds. */
export const maxStep = 2000

export class Table {
  version: Version.Version | undefined
  mark: string | undefined
  confirmedAt = -Infinity
  /** Undefined unless this is a full copy. */
  entries: Entries | undefined
  private readonly cached = new Map<string, Entry>()
  private log: Array<Batch & { readonly before: Version.Version; readonly mark: string; readonly size: number }> = []
  private logged = { entries: 0, size: 0 }

  /** The version of the full copy, if this is one. */
  get held(): Version.Version | undefined {
    return this.entries && this.version
  }

  get(key: string): Entry | undefined {
    return (this.entries ?? this.cached).get(key)
  }

  /** Replaces every entry. Without `entries`, the table becomes an empty cache. */
  reset(position: Position | undefined, entries: Entries | undefined): void {
    this.version = position?.version
    this.mark = position && Version.mark(position.version)
    this.confirmedAt = position?.confirmedAt ?? -Infinity
    this.entries = entries
    this.cached.clear()
    this.log = []
    this.logged = { entries: 0, size: 0 }
  }

  apply(batch: Batch): void {
    const { mark = "", version: before = Version.initial } = this
    this.version = batch.version
    this.mark = Version.mark(batch.version)
    this.confirmedAt = Math.max(this.confirmedAt, batch.confirmedAt)
    if (mark === this.mark) return
    let size = 0
    for (const entry of batch.entries) {
      size += sizeOf(entry)
      if (this.entries !== undefined) this.entries.put(entry)
      else if (this.cached.has(entry.key)) this.cached.set(entry.key, entry)
    }
    const { log, logged } = this
    log.push({ ...batch, before, mark, size })
    logged.size += size
    logged.entries += batch.entries.length
    while (log.length > maxLog.batches || logged.entries > maxLog.entries || logged.size > maxLog.size) {
      const oldest = log.shift()
      logged.size -= oldest?.size ?? 0
      logged.entries -= oldest?.entries.length ?? 0
    }
  }

  /** Caches an entry that was read at `mark`. At any other mark, a change to the entry could be missed. */
  cache(entry: Entry, mark: string): void {
    if (this.entries !== undefined || mark !== this.mark) return
    this.cached.set(entry.key, entry)
    Bounded.trim(this.cached, maxCached)
  }

  /** Returns the next changes after `mark`, combining batches up to about `maxStep` entries. Returns undefined if the log
   * does not reach back that far. */
  since(mark: string | undefined): Batch | undefined {
    const { confirmedAt, log, version } = this
    if (version !== undefined && mark === this.mark) return { version, confirmedAt, entries: [] }
    let at = log.findLastIndex((batch) => batch.mark === mark)
    const changes = new Map<string, Entry>()
    for (let batch = log[at], count = 0; batch !== undefined; batch = log[at]) {
      for (const entry of batch.entries) changes.set(entry.key, entry)
      count += batch.entries.length
      const next = log[++at]
      if (next !== undefined && count + next.entries.length <= maxStep) continue
      return {
        version: batch.version,
        confirmedAt: next ? batch.confirmedAt : confirmedAt,
        entries: [...changes.values()]
      }
    }
    return undefined
  }

  /** The latest mark in the log that `other` includes. */
  sharedMark(other: Version.Version): string | undefined {
    if (this.version !== undefined && Version.contains(other, this.version)) return this.mark
    return this.log.findLast(({ before }) => Version.contains(other, before))?.mark
  }
}
