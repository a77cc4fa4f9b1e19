/** A clock that stands still while some threads wait for a core, so that a timeout counts only the time that they could
 * use. It takes its first measurement after `sampleMs`, so work that ends sooner pays nothing for it. */
import type * as Clock from "../Clock.ts"
import type * as CpuWait from "./CpuWait.ts"

const sampleMs = 250

export class CpuClock implements Clock.Clock {
  readonly #clock: Clock.Clock
  readonly #meter: CpuWait.Meter
  readonly #maxWaitMs: number
  readonly #startedAt: number
  #sampledAt: number
  #waitedMs = 0

  /** The clock stands still for at most `maxWaitMs` in all. */
  constructor(clock: Clock.Clock, meter: CpuWait.Meter, maxWaitMs: number) {
    this.#clock = clock
    this.#meter = meter
    this.#maxWaitMs = maxWaitMs
    this.#startedAt = this.#sampledAt = clock.now()
  }

  get waitedMs(): number {
    return this.#waitedMs
  }

  /** Whether the threads have waited so far beyond the limit that they lost most of a timeout of `ms`. */
  hasLost(ms: number): boolean {
    return this.#waitedMs - this.#maxWaitMs > ms / 2
  }

  /** The kernel reports a wait once it has ended, so the time can step back. */
  readonly now = (): number => {
    const now = this.#clock.now()
    if (now - this.#sampledAt >= sampleMs / 2) {
      // The first measurement may include older waits, which the limit to the elapsed time keeps small.
      this.#waitedMs = Math.min(now - this.#startedAt, this.#waitedMs + this.#meter().waitedMs)
      this.#sampledAt = now
    }
    return now - Math.min(this.#waitedMs, this.#maxWaitMs)
  }

  readonly setTimer: Clock.Clock["setTimer"] = (ms, run, options) => {
    const dueAt = this.now() + ms
    const check = (): void => {
      const leftMs = dueAt - this.now()
      if (leftMs < 1) run()
      else cancel = this.#clock.setTimer(Math.min(leftMs, sampleMs), check, options)
    }
    let cancel = this.#clock.setTimer(Math.min(ms, sampleMs), check, options)
    return () => cancel()
  }
}
