/** Measures the time for which this process has been running, so that its own pause is not taken for a peer's silence. PURE.
 *
 * Its owner reads it at least once per step. A longer gap between two readings was a pause, and none of it counts, because
 * the pause may have begun at any point in the gap. */

/** How late a reading may be, in milliseconds, without counting as a pause. */
export const lateness = 100
/** After this many pauses in a row, the gaps count again. A process that is always late is busy, and does read its
 * sockets between the steps, so it must still time out promptly. */
const maxPauses = 2

export class Stopwatch {
  private readonly step: number
  private readAt: number
  private elapsed = 0
  private pauses = 0

  /** Times are monotonic, in milliseconds. */
  constructor({ now, step }: { readonly now: number; readonly step: number }) {
    this.step = step
    this.readAt = now
  }

  /** Returns the running time so far. */
  read(now: number): number {
    const gap = now - this.readAt
    if (gap <= 0) return this.elapsed

    this.readAt = now
    this.pauses = gap > this.step + lateness ? this.pauses + 1 : 0
    if (this.pauses === 0 || this.pauses > maxPauses) this.elapsed += gap
    return this.elapsed
  }
}
