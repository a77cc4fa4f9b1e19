/** Holds recent log lines from other nodes and from this node's earlier processes. Invariants: M5 (count and size
 * limits). PURE. */
import * as Journal from "./Journal.ts"
import * as Line from "./Line.ts"

const maxRuns = 256
const maxSize = 1024 * 1024
const maxTotalSize = 16 * 1024 * 1024

interface Run {
  readonly lines: ReadonlyArray<Line.Line>
  readonly size: number
}

export class LogReplicas {
  readonly #runs = new Map<string, Run>()
  #size = 0

  /** Appends ordered lines from one process, skipping duplicates. */
  add(lines: ReadonlyArray<Line.Line>): void {
    const [first] = lines
    if (first === undefined) return
    const key = `${first.node}/${first.run}`
    const before = this.#runs.get(key)
    const last = before?.lines.at(-1)?.seq ?? -1
    const all = [...before?.lines ?? [], ...lines.filter(({ seq }) => seq > last)]
    const kept = Line.newest(all, { most: Journal.maxLines, size: maxSize })
    const run = { lines: kept, size: kept.reduce((sum, line) => sum + Line.sizeOf(line), 0) }
    // Keep the map ordered by last write.
    this.#forget(key)
    this.#runs.set(key, run)
    this.#size += run.size
    for (const oldest of this.#runs.keys()) {
      if (this.#runs.size <= maxRuns && this.#size <= maxTotalSize) break
      this.#forget(oldest)
    }
  }

  #forget(key: string): void {
    this.#size -= this.#runs.get(key)?.size ?? 0
    this.#runs.delete(key)
  }

  /** The lines, grouped by process. */
  get lists(): ReadonlyArray<ReadonlyArray<Line.Line>> {
    return [...this.#runs.values()].map(({ lines }) => lines)
  }

  get lines(): ReadonlyArray<Line.Line> {
    return this.lists.flat()
  }
}
