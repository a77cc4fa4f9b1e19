/** A hybrid logical clock. Its sequence numbers follow the wall clock, but always exceed the highest one that the writer
 * has seen. A write is therefore ordered after every write that its writer knew about, regardless of clock skew, and
 * concurrent writes are ordered by time. PURE. */
import * as Reign from "../election/Reign.ts"

/** The sequence number that represents Unix time 0. It is far higher than any counter-based sequence number. */
export const origin = 2 ** 40
/** Each millisecond, or tick, spans this many sequence numbers. */
export const tick = 32

export const tickOf = (sequence: number): number => Math.max(origin, sequence - sequence % tick)

/** Converts Unix time to a sequence number. The result is capped so that a clock set far in the future cannot
 * exhaust the range. */
export const sequenceAt = (millis: number): number => Math.min(origin + Math.floor(millis) * tick, Reign.limit - origin)

/** Converts a sequence number to Unix time. One that came from a counter has none. */
export const timeOf = (sequence: number): number | undefined =>
  sequence < origin ? undefined : Math.floor((sequence - origin) / tick)

/** Returns the sequence number for an ordinary write: the tick for `now` or the first tick after `latest`, whichever
 * is higher. */
export const advance = ({ latest, now }: { readonly latest: number; readonly now: number }): number =>
  Math.max(sequenceAt(now), tickOf(latest) + tick)
