/** Schedules the sweeps that check deadlines and connections: frequently under load, and rarely when idle. */
import type * as Clock from "../../../os/Clock.ts"

/** The sweep interval is multiplied by this factor when idle. */
export const idleFactor = 50
/** The number of consecutive idle sweeps before the sweeper slows down. Without this delay, every call from a
 * sequential client would reset the timer. */
export const idleSweeps = 25

export interface Options {
  readonly everyMs: number
  /** Runs one sweep and returns whether any work is in progress. */
  readonly sweep: () => boolean
  readonly setTimer: Clock.Clock["setTimer"]
}

export class Sweeper {
  readonly #options: Options
  #isSlow = false
  #idle = 0
  #cancel: Clock.Cancel | undefined

  constructor(options: Options) {
    this.#options = options
  }

  start(): void {
    this.#next(this.#options.everyMs)
  }

  /** Switches back to frequent sweeps when new work arrives. */
  wake(): void {
    this.#idle = 0
    if (!this.#isSlow) return
    this.#isSlow = false
    this.#cancel?.()
    this.#options.sweep()
    this.start()
  }

  stop(): void {
    this.#isSlow = false
    this.#cancel?.()
  }

  #next(millis: number): void {
    const { everyMs, setTimer, sweep } = this.#options
    this.#cancel = setTimer(millis, () => {
      this.#idle = sweep() ? 0 : this.#idle + 1
      this.#isSlow = this.#idle >= idleSweeps
      this.#next(this.#isSlow ? everyMs * idleFactor : everyMs)
    })
  }
}
