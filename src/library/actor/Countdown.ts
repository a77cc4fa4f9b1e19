/** A timeout that runs only while this process does. PURE.
 *
 * After a pause, timers fire before the sockets are read. A single timer would therefore expire although the peer has long
 * responded, or has had no request yet. A countdown proceeds in steps, and repeats a step that ended late. */
import { Stopwatch } from "./Stopwatch.ts"

/** A pause that no step notices has used up at most one of them. */
const steps = 4
/** Less than this many milliseconds is a rounding error, and not worth a timer. */
const precision = 0.001

export class Countdown {
  /** When to call `advance` next, at the latest. */
  wakeAt: number
  private readonly ms: number
  private readonly step: number
  private readonly stopwatch: Stopwatch

  /** Times are monotonic, in milliseconds. */
  constructor({ ms, now }: { readonly ms: number; readonly now: number }) {
    this.ms = ms
    this.step = Math.ceil(ms / steps)
    this.stopwatch = new Stopwatch({ now, step: this.step })
    this.wakeAt = now + Math.min(ms, this.step)
  }

  /** Returns whether the time is up. */
  advance(now: number): boolean {
    const left = this.ms - this.stopwatch.read(now)
    this.wakeAt = now + Math.min(left, this.step)
    return left < precision
  }
}
