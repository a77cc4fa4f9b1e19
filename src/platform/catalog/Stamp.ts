/** Stamps are the logical timestamps that order catalog writes. PURE.
 *
 * A new stamp is "timed": `sequence` comes from a `HybridClock`. Stored records may also have stamps with a plain
 * counter. Those are ordered by epoch first, and before all timed stamps. */
import * as Schema from "effect/Schema"
import * as Reign from "../../library/cluster/election/Reign.ts"
import { origin, tick, tickOf } from "../../library/cluster/state/HybridClock.ts"

/** Identifies a catalog write and its place in the order of writes. */
export const Stamp = Schema.Struct({
  epoch: Schema.Finite,
  sequence: Schema.Finite,
  master: Schema.String
})
export type Stamp = typeof Stamp.Type

/** Whether a stamp is within the allowed range. A stamp at the upper limit is invalid, because no later write could
 * override it. */
export const isValid = ({ epoch, sequence }: Stamp): boolean =>
  Number.isInteger(epoch) && epoch >= 0 && epoch < Reign.limit - 1 && Number.isInteger(sequence) && sequence >= 0 &&
  sequence < Reign.limit

export { advance, sequenceAt } from "../../library/cluster/state/HybridClock.ts"

/** An ordinary write uses the first number of its tick, and a backdated write shares the tick of the deploy that it
 * follows. These are the offsets within that tick for each kind of write. The gaps between offsets leave room for retries. */
const offsets = { promotion: 1, abort: 12, removal: 20 } as const

export const isTimed = ({ sequence }: Stamp): boolean => sequence >= origin

/** Converts a timed stamp to Unix time in milliseconds. The result is negative for other stamps. */
export const timeOf = ({ sequence }: Stamp): number => Math.floor((sequence - origin) / tick)

/** Returns a sequence number that orders a backdated write after `deploy` but before every later deploy. */
export const following = (deploy: Stamp, write: keyof typeof offsets): number =>
  tickOf(deploy.sequence) + offsets[write]

export const isBackdated = (stamp: Stamp): boolean => isTimed(stamp) && stamp.sequence % tick !== 0

export const isSameTick = (a: Stamp, b: Stamp): boolean => tickOf(a.sequence) === tickOf(b.sequence)

const compareMasters = (a: Stamp, b: Stamp): number => a.master < b.master ? -1 : a.master > b.master ? 1 : 0

const compareByEpoch = (a: Stamp, b: Stamp): number =>
  a.epoch - b.epoch || a.sequence - b.sequence || compareMasters(a, b)

const compareByTime = (a: Stamp, b: Stamp): number =>
  a.sequence - b.sequence || compareMasters(a, b) || a.epoch - b.epoch

export const compare = (a: Stamp, b: Stamp): number =>
  isTimed(a) || isTimed(b) ? compareByTime(a, b) : compareByEpoch(a, b)

export const max = (a: Stamp | undefined, b: Stamp | undefined): Stamp | undefined => {
  if (a === undefined) return b
  return b === undefined || compare(a, b) >= 0 ? a : b
}

/** Whether two stamps identify the same write. The epoch of a timed stamp is ignored because 0.11.0 may have
 * raised it. */
export const isSameWrite = (a: Stamp, b: Stamp): boolean =>
  a.sequence === b.sequence && a.master === b.master && (a.epoch === b.epoch || isTimed(a))

/** Returns a marker: a stamp that sorts immediately after `stamp` and is used for bookkeeping rather than for a new
 * write. */
export const marker = (stamp: Stamp): Stamp => ({ ...stamp, master: `${stamp.master}\t` })

/** Returns a new stamp for `write` that sorts immediately after `above`. If several writes are moved above the same
 * stamp, they keep their relative order. */
export const moveAbove = (write: Stamp, { above }: { readonly above: Stamp }): Stamp =>
  marker({ ...above, master: `${above.master}\t${String(write.sequence).padStart(15, "0")} ${write.master}` })

export const isMarker = ({ master }: Stamp): boolean => master.endsWith("\t")
