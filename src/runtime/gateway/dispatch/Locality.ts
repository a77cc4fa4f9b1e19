/** Decides when a version's visitors get an instance near them: at once with local placement, and otherwise once they
 * have paid for a slow hop long enough. PURE. */

/** A shorter round trip does not justify the memory of another instance. */
const slowHopMs = 20
const periodMs = 10_000
/** Two consecutive periods must each have this many calls, so that one page load does not start an instance. */
const minCalls = 10

export class Locality {
  /** Whether the version has local placement. */
  readonly isLocal: boolean
  /** Whether this node's instance only saves a hop, and so is the first to give way. */
  isSpare = false
  #since = -Infinity
  #calls = 0
  #callsBefore = 0

  constructor(isLocal: boolean) {
    this.isLocal = isLocal
  }

  /** Whether visitors of this node need its instance, given the round trip to the nearest other one. */
  isWanted(roundTripMs: number): boolean {
    return this.isLocal || roundTripMs >= slowHopMs
  }

  /** Records a forwarded call. Returns true if the version should start on this node. */
  forwarded(roundTripMs: number, now: number): boolean {
    if (!this.isWanted(roundTripMs)) return false
    if (now - this.#since >= periodMs) {
      this.#callsBefore = now - this.#since < 2 * periodMs ? this.#calls : 0
      this.#calls = 0
      this.#since = now
    }
    this.#calls++
    return this.isLocal ? this.#calls === 1 : this.#calls === minCalls && this.#callsBefore >= minCalls
  }
}
