/** The time source of the gateway and the executor, which do not load Effect. Tests substitute a simulated clock. */

/** Cancels a timer. Does nothing if the timer has already fired. */
export type Cancel = () => void

export interface TimerOptions {
  /** Whether the timer keeps the thread alive. Default: true. */
  readonly ref?: boolean
}

export interface Clock {
  /** Monotonic time in milliseconds. */
  readonly now: () => number
  readonly setTimer: (ms: number, run: () => void, options?: TimerOptions) => Cancel
}

export const system: Clock = {
  now: () => performance.now(),
  setTimer: (ms, run, options) => {
    const timer = setTimeout(run, ms)
    if (options?.ref === false) timer.unref()
    return () => clearTimeout(timer)
  }
}

export const isSystem = (clock: Clock): boolean => clock === system

/** Milliseconds since the Unix epoch, for comparison with the times of files. No simulated clock drives those, so never
 * use it for a timeout. */
// oxlint-disable-next-line effecttsgo/global-date -- the executor does not load Effect
export const fileTime = (): number => Date.now()

export const sleep = (clock: Clock, ms: number, options?: TimerOptions): Promise<undefined> =>
  new Promise((done) => clock.setTimer(ms, () => done(undefined), options))

/** Waits until a condition holds. Returns false if it still does not after `withinMs`. */
export const poll = async (
  clock: Clock,
  holds: () => boolean | Promise<boolean>,
  { everyMs, withinMs }: { readonly everyMs: number; readonly withinMs: number }
): Promise<boolean> => {
  const deadline = clock.now() + withinMs
  while (!await holds()) {
    if (clock.now() >= deadline) return false
    await sleep(clock, everyMs)
  }
  return true
}

/** Calls `run` every `ms` until it is canceled. */
export const repeat = (clock: Clock, ms: number, run: () => void): Cancel => {
  const tick = (): void => {
    cancel = clock.setTimer(ms, tick)
    run()
  }
  let cancel = clock.setTimer(ms, tick)
  return () => cancel()
}
