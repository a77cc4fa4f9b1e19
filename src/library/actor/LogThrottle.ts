/** Limits warnings to one per minute for each peer, with an overall cap so that spoofed addresses cannot flood the log.
 * Invariants: M5 (queues and tables are bounded). PURE. */

const everyMs = 60_000
/** The maximum number of peers tracked, which also caps the log lines per minute. */
const maxPeers = 64

export class LogThrottle {
  private readonly last = new Map<string, number>()

  /** Returns true if a warning about `peer` may be logged. `now` is in monotonic milliseconds. */
  due(peer: string, now: number): boolean {
    const last = this.last.get(peer)
    if (last !== undefined && now - last < everyMs) return false
    if (last === undefined && this.last.size >= maxPeers && !this.forget(now)) return false
    this.last.delete(peer) // reinsert to keep the map in time order
    this.last.set(peer, now)
    return true
  }

  /** Evicts expired entries and returns whether there is room for a new entry. */
  private forget(now: number): boolean {
    for (const [peer, last] of this.last) {
      if (now - last < everyMs) break
      this.last.delete(peer)
    }
    return this.last.size < maxPeers
  }
}
