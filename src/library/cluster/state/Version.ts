/** Orders the copies of an application's state. PURE.
 *
 * A version is a bounded version vector. It tells an outdated copy, which can be replaced without loss, from one that
 * has diverged. */
import * as Schema from "effect/Schema"

export const Version = Schema.Struct({
  /** When the state was first written after starting from its initial value, in Unix milliseconds. */
  origin: Schema.Finite,
  /** The epoch of the latest write. */
  epoch: Schema.Finite,
  /** The masters whose batches the copy includes or supersedes, latest first, each with its number of batches. */
  writers: Schema.Array(Schema.Tuple([Schema.String, Schema.Finite]))
})
export type Version = typeof Version.Type

const maxWriters = 16

/** The version of the initial value. */
export const initial: Version = { origin: Number.MAX_SAFE_INTEGER, epoch: 0, writers: [] }

export const isWritten = (self: Version | undefined): self is Version => self !== undefined && self.writers.length > 0

/** Names the latest batch. The initial value has the empty mark. */
export const mark = ({ writers }: Version): string => writers[0]?.join(":") ?? ""

/** Reads a mark from a 0.4.0 member, which sends nothing else. State that such a member wrote counts as the oldest. A
 * mark that it only passes on is assumed to share the origin of `own`. */
export const fromMark = (text: string, own: Version | undefined, epoch = 0): Version => {
  const [writer = "", count] = text.split(":")
  if (!Number.isSafeInteger(Number(count))) return initial
  return { origin: writer.includes(".") && isWritten(own) ? own.origin : 0, epoch, writers: [[writer, Number(count)]] }
}

const countOf = ({ writers }: Version, writer: string): number => writers.find(([id]) => id === writer)?.[1] ?? 0

/** Whether `self` includes or supersedes every write of `other`. */
export const contains = (self: Version | undefined, { writers: [latest] }: Version): boolean =>
  latest === undefined || (self !== undefined && countOf(self, latest[0]) >= latest[1])

/** Records that `self` supersedes `other`. */
export const merge = (self: Version, other: Version): Version => {
  const writers = new Map(self.writers.slice(0, 1))
  for (const [id, count] of [...other.writers.slice(0, 1), ...self.writers, ...other.writers]) {
    writers.set(id, Math.max(count, writers.get(id) ?? 0))
  }
  return { ...self, writers: [...writers].slice(0, maxWriters) }
}

/** Returns the version after one more batch by `writer`. */
export const next = (
  self: Version,
  { epoch, now, writer }: { readonly writer: string; readonly epoch: number; readonly now: number }
): Version =>
  merge({ origin: isWritten(self) ? self.origin : now, epoch, writers: [[writer, countOf(self, writer) + 1]] }, self)

/** Sorts the preferred copy first: a state that existed wins over one that started empty beside it, and then the later
 * write wins. */
export const compare = (a: Version, b: Version): number =>
  a.origin - b.origin || b.epoch - a.epoch || Number(contains(b, a)) - Number(contains(a, b))

/** Whether a master should replace its copy with `other`. Once it has served a state, it does not switch to the other
 * side of a partition. */
export const yieldsTo = (own: Version | undefined, other: Version, hasServed: boolean): boolean => {
  if (own === undefined) return true
  if (contains(own, other)) return false
  return contains(other, own) || (hasServed ? other.origin < own.origin : compare(other, own) < 0)
}
