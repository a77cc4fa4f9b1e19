/** A weighted semaphore that serves its waiters in order. Its users bound their number. PURE. */

/** Returns the units, or stops waiting for them. Further calls do nothing. */
export type Release = () => void

interface Claim {
  readonly units: number
  readonly onGranted: () => void
}

export class Quota {
  readonly #waiting = new Set<Claim>()
  #free: number
  #isGranting = false

  constructor(units: number) {
    this.#free = units
  }

  /** `onGranted` may run at once. `units` must not exceed the whole quota. */
  take(units: number, onGranted: Claim["onGranted"]): Release {
    let isReleased = false
    const release = (): void => {
      if (isReleased) return
      isReleased = true
      if (this.#waiting.size === 0 || !this.#waiting.delete(claim)) this.#free += units
      if (this.#waiting.size > 0 && !this.#isGranting) this.#grant()
    }
    const claim: Claim = { units, onGranted }
    if (this.#waiting.size > 0 || units > this.#free) this.#waiting.add(claim)
    else {
      this.#free -= units
      onGranted()
    }
    return release
  }

  #grant(): void {
    this.#isGranting = true
    for (const claim of this.#waiting) {
      if (claim.units > this.#free) break
      this.#waiting.delete(claim)
      this.#free -= claim.units
      claim.onGranted()
    }
    this.#isGranting = false
  }
}
