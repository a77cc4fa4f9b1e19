/** A member's entries of one state, with a log of the latest changes. PURE.
 *
 * A table is either a full copy or a cache, which holds only the keys that the member has read. */
import * as Version from "../cluster/state/Version.ts"

/** A key and its value, both encoded and decoded. `text` is null if the key has no value. */
export interface Entry<A> {
  readonly key: string
  readonly text: string | null
  readonly value: A | undefined
}

/** A reader that falls further behind than the log needs a snapshot. */
const maxLog = { batches: 512, size: 16 * 1024 * 1024 }
const maxCached = 10_000
/** Decoding a frame of this size blocks the event loop for only a few milliseconds. */
const maxFrame = { entries: 2000, size: 512 * 1024 }

export const sizeOf = (entry: Entry<unknown> | undefined): number =>
  entry === undefined || entry.text === null ? 0 : entry.key.length + entry.text.length

export class Table<A> {
  entries = new Map<string, Entry<A>>()
  version: Version.Version | undefined
  isFull = false
  /** The combined length of the keys and values in a full copy. */
  size = 0
  private log: Array<{ readonly after: string; readonly entries: ReadonlyArray<Entry<A>>; readonly size: number }> = []
  private logSize = 0

  get mark(): string | undefined {
    return this.version && Version.mark(this.version)
  }

  /** The version of the full copy, if this is one. */
  get held(): Version.Version | undefined {
    return this.isFull ? this.version : undefined
  }

  /** Replaces every entry. The table takes ownership of `entries`. */
  reset(version: Version.Version, entries: Map<string, Entry<A>>, isFull: boolean): void {
    Object.assign(this, { version, entries, isFull, size: 0, log: [], logSize: 0 })
    for (const entry of entries.values()) this.size += sizeOf(entry)
  }

  apply(version: Version.Version, entries: ReadonlyArray<Entry<A>>): void {
    const after = this.mark ?? ""
    this.version = version
    if (after === this.mark) return
    let size = 0
    for (const entry of entries) {
      const former = this.entries.get(entry.key)
      size += entry.key.length + (entry.text?.length ?? 0)
      this.size += sizeOf(entry) - sizeOf(former)
      if (entry.text === null) this.entries.delete(entry.key)
      else if (this.isFull || former !== undefined) this.entries.set(entry.key, entry)
    }
    this.log.push({ after, entries, size })
    this.logSize += size
    while (this.log.length > maxLog.batches || this.logSize > maxLog.size) this.logSize -= this.log.shift()?.size ?? 0
  }

  /** Caches an entry that was read at `mark`. At any other mark, a change to the entry could be missed. */
  cache(entry: Entry<A>, mark: string): void {
    if (this.isFull || mark !== this.mark) return
    this.entries.set(entry.key, entry)
    if (this.entries.size > maxCached) this.entries.delete(this.entries.keys().next().value ?? entry.key)
  }

  /** Turns a full copy into an empty cache. */
  release(): void {
    this.entries = new Map()
    this.isFull = false
  }

  /** Returns the changes after `mark`, or undefined if the log does not reach back that far. */
  since(mark: string | undefined): ReadonlyArray<Entry<A>> | undefined {
    if (mark === this.mark) return []
    const start = this.log.findLastIndex(({ after }) => after === mark)
    if (start < 0) return undefined
    return [
      ...new Map(this.log.slice(start).flatMap(({ entries }) => entries.map((e) => [e.key, e] as const))).values()
    ]
  }
}

/** Lazily splits entries into frames. There is always at least one. */
export function* split(
  entries: ReadonlyArray<Entry<unknown>>
): Generator<{ readonly entries: ReadonlyArray<readonly [string, string | null]>; readonly isLast: boolean }> {
  let frame: Array<readonly [string, string | null]> = []
  let size = 0
  for (const { key, text } of entries) {
    if (frame.length >= maxFrame.entries || size >= maxFrame.size) {
      yield { entries: frame, isLast: false }
      frame = []
      size = 0
    }
    frame.push([key, text])
    size += key.length + (text?.length ?? 0)
  }
  yield { entries: frame, isLast: true }
}
