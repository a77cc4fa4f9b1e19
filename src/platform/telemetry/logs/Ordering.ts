/** Sorts lines from several nodes by time. Call `take` at regular intervals. Each line is held for up to two
 * intervals, so that older lines that arrive late can be placed before it. PURE. */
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

  /** Returns the lines that the previous call held back. New arrivals are included too, unless they are newer than all
   * of those lines. */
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
