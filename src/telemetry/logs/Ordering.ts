/** Puts lines that arrive from several nodes into the order of their times. PURE.
 *
 * Boundary: its shell calls `take` at even intervals. A line waits for one to two of them, in which those of other nodes that are
 * older may still arrive. */
import * as Line from "./Line.ts"

export class Ordering {
  #waited: Array<Line.Line> = []
  #arrived: Array<Line.Line> = []

  push(lines: Iterable<Line.Line>): void {
    for (const line of lines) this.#arrived.push(line)
  }

  get isEmpty(): boolean {
    return this.#waited.length + this.#arrived.length === 0
  }

  /** The lines that have waited, and younger arrivals that belong between them. */
  take(): ReadonlyArray<Line.Line> {
    let last = -Infinity
    for (const { at } of this.#waited) last = Math.max(last, at)
    const out = this.#waited
    const rest: Array<Line.Line> = []
    for (const line of this.#arrived) (line.at <= last ? out : rest).push(line)
    this.#waited = rest
    this.#arrived = []
    return out.sort(Line.byTime)
  }
}
