/** Decides when a version's visitors have paid for a slow hop long enough to get an instance near them. PURE. */

/** A shorter round trip does not justify the memory of another instance. */
export const slowHopMs = 20
const periodMs = 10_000
/** Two consecutive periods must each have this many calls, so that one page load does not start an instance. */
const minCalls = 10

export class Locality {
  #since = -Infinity
  #calls = 0
  #callsBefore = 0

  /** Records a forwarded call. Returns true if the version should start on this node. */
  forwarded(roundTripMs: number, now: number): boolean {
    if (roundTripMs < slowHopMs) return false
    if (now - this.#since >= periodMs) {
      this.#callsBefore = now - this.#since < 2 * periodMs ? this.#calls : 0
      this.#calls = 0
      this.#since = now
    }
    return ++this.#calls === minCalls && this.#callsBefore >= minCalls
  }
}
