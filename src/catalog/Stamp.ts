/** The order of catalog writes. PURE.
 *
 * From feature level 1, `sequence` is a hybrid logical clock: the master's wall clock, or just above the latest write it has seen
 * if that is higher. A write therefore beats every write its master knew of, whatever the clock skew, and concurrent writes are
 * ordered by time. Earlier releases use a plain counter and order by epoch first; those stamps rank below all timed stamps.
 *
 * Both kinds share one format, so older nodes store and forward timed stamps intact. `EpochOrder` makes them agree on the order. */
import * as Schema from "effect/Schema"
import * as Reign from "../cluster/state/Reign.ts"

/** Identifies a catalog write and its place in the order of writes. */
export const Stamp = Schema.Struct({
  epoch: Schema.Finite,
  sequence: Schema.Finite,
  master: Schema.String
})
export type Stamp = typeof Stamp.Type

/** Whether a later write can have a higher stamp. A stamp at the limit would win forever. */
export const isValid = ({ epoch, sequence }: Stamp): boolean =>
  Number.isInteger(epoch) && epoch >= 0 && epoch < Reign.limit - 1 && Number.isInteger(sequence) && sequence >= 0 &&
  sequence < Reign.limit

/** The sequence of the Unix epoch, far above any plain counter. */
const origin = 2 ** 40
/** Sequences per millisecond. An ordinary write takes the first, which leaves room for backdated writes. */
const tick = 32
/** Where backdated writes rank within the tick of the deploy they follow. The gaps leave room for retries. */
const offsets = { promotion: 1, abort: 12, removal: 20 } as const

export const isTimed = ({ sequence }: Stamp): boolean => sequence >= origin

const tickOf = (sequence: number): number => Math.max(origin, sequence - sequence % tick)

/** The sequence of a wall clock time, capped so that an absurd clock cannot exhaust the range. */
export const sequenceAt = (millis: number): number => Math.min(origin + Math.floor(millis) * tick, Reign.limit - origin)

/** The sequence of an ordinary write: `now`, or the tick after the `latest` sequence. */
export const advance = ({ latest, now }: { readonly latest: number; readonly now: number }): number =>
  Math.max(sequenceAt(now), tickOf(latest) + tick)

/** The sequence of a write that ranks after a deploy but before every later deploy. */
export const following = (deploy: Stamp, write: keyof typeof offsets): number =>
  tickOf(deploy.sequence) + offsets[write]

export const isBackdated = (stamp: Stamp): boolean => isTimed(stamp) && stamp.sequence % tick !== 0

export const isSameTick = (a: Stamp, b: Stamp): boolean => tickOf(a.sequence) === tickOf(b.sequence)

const compareMasters = (a: Stamp, b: Stamp): number => a.master < b.master ? -1 : a.master > b.master ? 1 : 0

/** The order that releases before 0.3.0 apply to all stamps. */
export const compareByEpoch = (a: Stamp, b: Stamp): number =>
  a.epoch - b.epoch || a.sequence - b.sequence || compareMasters(a, b)

const compareByTime = (a: Stamp, b: Stamp): number =>
  a.sequence - b.sequence || compareMasters(a, b) || a.epoch - b.epoch

export const compare = (a: Stamp, b: Stamp): number =>
  isTimed(a) || isTimed(b) ? compareByTime(a, b) : compareByEpoch(a, b)

export const max = (a: Stamp | undefined, b: Stamp | undefined): Stamp | undefined => {
  if (a === undefined) return b
  return b === undefined || compare(a, b) >= 0 ? a : b
}

/** Whether two stamps identify one write. The epoch of a timed stamp is ignored because `EpochOrder` may raise it. */
export const isSameWrite = (a: Stamp, b: Stamp): boolean =>
  a.sequence === b.sequence && a.master === b.master && (a.epoch === b.epoch || isTimed(a))

/** A bookkeeping stamp that ranks directly above another and identifies no write. */
export const marker = (stamp: Stamp): Stamp => ({ ...stamp, master: `${stamp.master}\t` })

/** A marker that moves a write directly above another stamp. Writes moved above the same stamp keep their order. */
export const moveAbove = (write: Stamp, { above }: { readonly above: Stamp }): Stamp =>
  marker({ ...above, master: `${above.master}\t${String(write.sequence).padStart(15, "0")} ${write.master}` })

export const isMarker = ({ master }: Stamp): boolean => master.endsWith("\t")
