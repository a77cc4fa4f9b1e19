/** Decides whether a group can afford to compare its shared objects between two members. Times are in milliseconds.
 * PURE. */

/** The comparisons in each of the guard's intervals. A group that would need more is busy. */
const maxCredit = 16
/** A group that has run no code for this long is no longer busy. */
const calmMs = 1000
/** The comparisons that are spent on finding the author of a change that no trap can catch. */
const searchCredit = 1000
/** The comparisons for the asynchronous part of a load. */
const loadCredit = 16
/** A process that waits for a core for this share of a period counts as busy for a while. That has to outlast the period,
 * because the waits shrink once the comparisons have stopped. */
const starvation = { share: 0.5, periodMs: 1000, forMs: 30_000 }

export class CheckBudget {
  readonly #measureWait: () => number
  #credit = maxCredit
  #loadCredit = 0
  #creditedAt: number
  #measuredAt: number
  #starvedUntil = -Infinity
  /** How often the running member has changed in this interval. */
  #switches = 0

  /** `measureWait` returns how long the process has waited for a core since its last call. */
  constructor(now: number, measureWait: () => number) {
    this.#creditedAt = this.#measuredAt = now
    this.#measureWait = measureWait
  }

  get hasCredit(): boolean {
    return this.#credit >= 1
  }

  get isSearching(): boolean {
    return this.#credit > maxCredit
  }

  /** Call it after a bundle's top-level code, whose waits say nothing about the calls that follow. */
  grantLoad(now: number): void {
    this.#loadCredit = loadCredit
    this.#measureWait()
    this.#measuredAt = now
  }

  grantSearch(): void {
    this.#credit = searchCredit
  }

  spend(isForLoad: boolean): boolean {
    if (isForLoad && this.#loadCredit-- > 0) return true
    this.#switches++
    if (!this.hasCredit) return false
    this.#credit--
    return true
  }

  /** Begins an interval. A few comparisons would identify nothing in a busy group, which therefore earns none. */
  earn(now: number): void {
    const periodMs = now - this.#measuredAt
    if (periodMs >= starvation.periodMs) {
      if (this.#measureWait() > starvation.share * periodMs) this.#starvedUntil = now + starvation.forMs
      this.#measuredAt = now
    }

    const isCalm = this.#switches <= maxCredit || now - this.#creditedAt > calmMs
    if (isCalm && now >= this.#starvedUntil && !this.isSearching) this.#credit = maxCredit
    this.#creditedAt = now
    this.#switches = 0
  }
}
