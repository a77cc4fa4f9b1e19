/** Rejects start times and incarnations that lie too far in the future. A member whose own clock is behind would reject
 * valid start times, so it turns that check off once a seed's member table shows such a time. PURE. */

const day = 86_400_000
/** This many `Who` requests within a minute suggest that peers are rejecting our announcement. */
const asksNeeded = 5
const asksWithin = 60_000

export interface WallClock {
  /** The wall-clock time minus the monotonic time, in milliseconds. */
  offset: number
  isBehind: boolean
  asks: number
  askedAt: number
}

export const make = (startedAt: number, now: number): WallClock => ({
  offset: startedAt - now,
  isBehind: false,
  asks: 0,
  askedAt: -Infinity
})

/** Whether a start time is more than a day in the future. */
export const isFuture = (self: WallClock, now: number, startedAt: number): boolean =>
  !self.isBehind && startedAt > now + self.offset + day

/** Whether an incarnation exceeds the Unix time, in milliseconds, of one day from now. A fixed limit would let an
 * attacker accuse a member at the highest incarnation, which it could never refute. This limit keeps rising. */
export const isForged = (self: WallClock, now: number, incarnation: number): boolean =>
  incarnation > now + self.offset + day

/** Adopts a seed's start time as the current time if it shows that our clock is behind. Returns true only the first time
 * that this happens. */
export const learn = (self: WallClock, now: number, startedAt: number): boolean => {
  if (!isFuture(self, now, startedAt)) return false
  self.offset = startedAt - now
  self.isBehind = true
  return true
}

/** Follows the wall clock if it has been set forward, so that new members do not appear to start in the future. */
export const onJump = (self: WallClock, offset: number): void => {
  self.offset = Math.max(self.offset, offset)
}

/** Counts a `Who` request. Returns true when repeated requests suggest that our clock is ahead of the cluster's. */
export const onAsked = (
  self: WallClock,
  now: number,
  start: { readonly own: number; readonly newest: number }
): boolean => {
  if (start.newest === 0 || start.own <= start.newest + day) return false
  if (now - self.askedAt > asksWithin) {
    self.askedAt = now
    self.asks = 0
  }
  // Many peers ask at once during a normal join, so count at most one request per second.
  return now - self.askedAt >= self.asks * 1000 && ++self.asks === asksNeeded
}
