/** Orders the copies of an application's state. PURE.
 *
 * A version is a bounded version vector. It tells an outdated copy, which can be replaced without loss, from one that
 * has diverged. */
import * as Schema from "effect/Schema"

export const Version = Schema.Struct({
  /** When a map started empty, or a value was first written, in Unix milliseconds. */
  origin: Schema.Finite,
  /** The epoch of the latest write. */
  epoch: Schema.Finite,
  /** The masters whose batches the copy includes or supersedes, latest first, each with the sequence number of its
   * last write. */
  writers: Schema.Array(Schema.Tuple([Schema.String, Schema.Finite])),
  /** The highest sequence number among the masters that no longer fit in `writers`. */
  forgotten: Schema.optionalKey(Schema.Finite)
})
export type Version = typeof Version.Type

/** Identifies a write by its master and its `HybridClock` sequence number. */
export interface Dot {
  readonly writer: string
  readonly sequence: number
}

export const maxWriters = 64

/** The version of the initial value. */
export const initial: Version = { origin: Number.MAX_SAFE_INTEGER, epoch: 0, writers: [] }

export const isWritten = (self: Version | undefined): self is Version => self !== undefined && self.writers.length > 0

/** Names the latest batch. The initial value has the empty mark. */
export const mark = ({ writers }: Version): string => writers[0]?.join(":") ?? ""

/** Returns a version with only the write that a mark names. It serves for `contains`, and has no origin or epoch. */
export const fromMark = (text: string): Version => {
  const [writer = "", sequence] = text.split(":")
  return Number.isSafeInteger(Number(sequence))
    ? { origin: 0, epoch: 0, writers: [[writer, Number(sequence)]] }
    : initial
}

export const sequenceOf = ({ writers }: Version, writer: string): number =>
  writers.find(([id]) => id === writer)?.[1] ?? 0

/** The highest sequence number in the copy's history. */
export const latest = ({ forgotten = 0, writers }: Version): number =>
  Math.max(forgotten, ...writers.map(([, sequence]) => sequence))

/** Whether `self` includes or supersedes a write. */
export const covers = (self: Version | undefined, { sequence, writer }: Dot): boolean =>
  self !== undefined && sequenceOf(self, writer) >= sequence

/** Whether `self` includes or supersedes every write of `other`. */
export const contains = (self: Version | undefined, { writers: [head] }: Version): boolean =>
  head === undefined || covers(self, { writer: head[0], sequence: head[1] })

/** Records that `self` supersedes `other`. */
export const merge = (self: Version, other: Version): Version => {
  const writers = new Map(self.writers.slice(0, 1))
  for (const [id, count] of [...other.writers.slice(0, 1), ...self.writers, ...other.writers]) {
    writers.set(id, Math.max(count, writers.get(id) ?? 0))
  }
  const all = [...writers]
  const forgotten = Math.max(self.forgotten ?? 0, latest({ ...other, writers: all.slice(maxWriters) }))
  return { ...self, writers: all.slice(0, maxWriters), ...(forgotten > 0 && { forgotten }) }
}

/** Returns the version after a batch that ends with the given write. */
export const next = (
  self: Version,
  { epoch, now, sequence, writer }: Dot & { readonly epoch: number; readonly now: number }
): Version =>
  merge({
    origin: self.writers.length > 0 ? self.origin : Math.min(self.origin, now),
    epoch,
    writers: [[writer, sequence]]
  }, self)

/** Sorts the preferred copy first: a state that existed wins over one that started empty beside it, and then the later
 * write wins. */
export const compare = (a: Version, b: Version): number =>
  a.origin - b.origin || b.epoch - a.epoch || Number(contains(b, a)) - Number(contains(a, b))

/** Whether a master should replace its copy of a value with `other`. Once it has served the value, it does not switch to the other
 * side of a partition. */
export const yieldsTo = (own: Version | undefined, other: Version, hasServed: boolean): boolean => {
  if (own === undefined) return true
  if (contains(own, other)) return false
  return contains(other, own) || (hasServed ? other.origin < own.origin : compare(other, own) < 0)
}
