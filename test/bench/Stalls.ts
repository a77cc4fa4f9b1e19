/** Detects event loop stalls with a 1 ms timer.
 *
 * On Linux, subtracting the time spent waiting for a CPU (`schedstat`) leaves the delay caused by the program
 * itself, including garbage collection and page faults. Other systems report the full delay. */
import * as Fs from "node:fs"

export interface Stall {
  /** When the stall ended, in Unix milliseconds. */
  readonly at: number
  /** The time between two event loop iterations. */
  readonly stoodMs: number
  /** `stoodMs` minus the time spent waiting for a CPU. */
  readonly ownMs: number
}

/** The shortest stall to record, and the maximum number to keep. */
const least = 2
const capacity = 100_000

/** Tracks how long this thread has waited for a CPU, in milliseconds. */
const waiting = (): () => number => {
  const file = "/proc/thread-self/schedstat"
  if (!Fs.existsSync(file)) return () => 0
  const opened = Fs.openSync(file, "r")
  const bytes = Buffer.alloc(100)
  return () => Number(bytes.toString("latin1", 0, Fs.readSync(opened, bytes, 0, bytes.length, 0)).split(" ")[1]) / 1e6
}

/** Starts monitoring. The returned function reports the stalls since its previous call. */
export const watch = (): () => ReadonlyArray<Stall> => {
  const waited = waiting()
  let found: Array<Stall> = []
  let last = performance.now()
  let before = waited()
  setInterval(() => {
    const now = performance.now()
    const after = waited()
    const stoodMs = now - last
    if (stoodMs >= least && found.length < capacity) {
      found.push({ at: performance.timeOrigin + now, stoodMs, ownMs: stoodMs - (after - before) })
    }
    last = now
    before = after
  }, 1).unref()
  return () => {
    const all = found
    found = []
    return all
  }
}
