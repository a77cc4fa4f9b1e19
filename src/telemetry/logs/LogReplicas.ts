/** The last lines of other runs: of nodes that may leave or fail, and of this one before it was started again. PURE.
 *
 * Boundary: who sends them, and when, is `Keeper`'s.
 * Invariants: M5 (runs, lines of each, characters of each and of all). */
import * as Journal from "./Journal.ts"
import * as Line from "./Line.ts"

const maxRuns = 256
const maxSize = 1024 * 1024
const maxWhole = 16 * 1024 * 1024

interface Run {
  readonly lines: ReadonlyArray<Line.Line>
  readonly size: number
}

export class LogReplicas {
  readonly #runs = new Map<string, Run>()
  #size = 0

  /** Adds lines of one run, which come in their order; those that are known already are skipped. */
  add(lines: ReadonlyArray<Line.Line>): void {
    const [first] = lines
    if (first === undefined) return
    const key = `${first.node}/${first.run}`
    const before = this.#runs.get(key)
    const last = before?.lines.at(-1)?.seq ?? -1
    const all = [...before?.lines ?? [], ...lines.filter(({ seq }) => seq > last)]
    const kept = Line.newest(all, { most: Journal.maxLines, size: maxSize })
    const run = { lines: kept, size: kept.reduce((sum, line) => sum + Line.sizeOf(line), 0) }
    // The last one that wrote is the last in the map.
    this.#forget(key)
    this.#runs.set(key, run)
    this.#size += run.size
    for (const oldest of this.#runs.keys()) {
      if (this.#runs.size <= maxRuns && this.#size <= maxWhole) break
      this.#forget(oldest)
    }
  }

  #forget(key: string): void {
    this.#size -= this.#runs.get(key)?.size ?? 0
    this.#runs.delete(key)
  }

  /** Those of each run. */
  get lists(): ReadonlyArray<ReadonlyArray<Line.Line>> {
    return [...this.#runs.values()].map(({ lines }) => lines)
  }

  get lines(): ReadonlyArray<Line.Line> {
    return this.lists.flat()
  }
}
