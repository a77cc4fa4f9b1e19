/** Lengthens a witness's heartbeat timeout while the cluster is overloaded. All durations are in milliseconds. PURE.
 *
 * Replacing a master that is merely slow adds work to a cluster that already has too much. A witness therefore measures
 * how late heartbeats arrive and how late its own timers fire, and backs off further after a needless failover. None of
 * this delays a failover after a refused connection, which suggests that the master has exited. */

/** The timeout allows for a delay this many times as long as the longest recent one. */
const margin = 4
const halfLife = 10_000
const maxTimeout = 10_000
const maxBackoff = 16
/** How long to back off if there were delays before the needless failover. */
const overloadedBackoff = 60_000
/** Without earlier delays, the old master's pause says little about its successor. The backoff then covers only the
 * work that starts the new reign. */
const calmBackoff = 750

export interface Patience {
  /** The longest recent delay, decayed to the time `at`. */
  delay: number
  at: number
  /** Multiplies the timeout until `backoffUntil`. */
  backoff: number
  backoffUntil: number
}

export const make = (now: number): Patience => ({ delay: 0, at: now, backoff: 1, backoffUntil: now })

/** Records how late a heartbeat or a timer was. The timeout shrinks only here, so it never does during a silence. */
export const observe = (self: Patience, delay: number, now: number): void => {
  const decayed = self.delay * 0.5 ** (Math.max(0, now - self.at) / halfLife)
  self.delay = Math.max(decayed, Math.min(delay, maxTimeout / margin))
  self.at = Math.max(self.at, now)
  if (now >= self.backoffUntil) self.backoff = 1
}

/** Records that a master was replaced although it was running. `base` is the timeout of a calm cluster. */
export const backOff = (self: Patience, base: number, now: number): void => {
  observe(self, 0, now)
  self.backoff = Math.min(2 * self.backoff, maxBackoff)
  const duration = margin * self.delay > base ? overloadedBackoff : calmBackoff * self.backoff
  self.backoffUntil = Math.max(self.backoffUntil, now + duration)
}

export const timeout = ({ backoff, delay }: Patience, base: number, interval: number): number =>
  Math.max(base, Math.min(maxTimeout, backoff * Math.max(base, Math.round(interval + margin * delay))))
