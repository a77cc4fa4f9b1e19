/** Schedules the sweeps that check deadlines, instances and connections, with one timer.
 *
 * A sweep runs once a second, and sooner only if something is due. So a call that ends promptly sets no timer, which
 * matters because even a canceled timer wakes the thread. */
import type * as Clock from "../../../os/Clock.ts"

/** The longest time between two sweeps. */
export const idleMs = 1000

export interface Options extends Clock.Clock {
  /** The shortest time between two sweeps. */
  readonly everyMs: number
  /** Runs one sweep, and returns when the next is due. `elapsedMs` is `everyMs` plus the time by which this one is late. */
  readonly sweep: (elapsedMs: number) => number
}

export class Sweeper {
  readonly #options: Options
  /** The pending sweep. Undefined during a sweep, and while stopped. */
  #next: { readonly at: number; readonly cancel: Clock.Cancel } | undefined
  /** The earliest request that was made during the current sweep. */
  #requestedAt = Infinity
  #isStopped = false

  constructor(options: Options) {
    this.#options = options
  }

  start(): void {
    this.#schedule(0)
  }

  /** Makes sure that a sweep runs by the time `at`, or else as soon as possible. This is on the hot path. */
  wake(at = 0): void {
    const next = this.#next
    if (next === undefined) this.#requestedAt = Math.min(this.#requestedAt, at)
    else if (at < next.at && this.#options.now() + this.#options.everyMs < next.at) {
      next.cancel()
      this.#schedule(at)
    }
  }

  stop(): void {
    this.#isStopped = true
    this.#next?.cancel()
    this.#next = undefined
  }

  #schedule(dueAt: number): void {
    const { everyMs, now, setTimer } = this.#options
    const ms = Math.max(everyMs, Math.min(idleMs, Math.ceil(dueAt - now())))
    const at = now() + ms
    this.#next = { at, cancel: setTimer(ms, () => this.#sweep(at)) }
  }

  #sweep(scheduledAt: number): void {
    const { everyMs, now, sweep } = this.#options
    this.#next = undefined
    this.#requestedAt = Infinity

    const dueAt = sweep(everyMs + Math.max(0, now() - scheduledAt))
    if (!this.#isStopped) this.#schedule(Math.min(dueAt, this.#requestedAt))
  }
}
