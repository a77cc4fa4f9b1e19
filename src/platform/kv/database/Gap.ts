/** A verified range of paths that has no rows. The keys of a restore arrive in order, so hundreds of them share one gap,
 * and need no search of their own. PURE. */
import * as Paths from "../Paths.ts"

export class Gap {
  readonly first: string
  /** The greatest path that has been taken, and the number of them, including `first`. */
  last: string
  count = 1
  readonly #end: string | undefined

  /** `end` is the path of the next row, if there is one. */
  constructor(first: string, end: string | undefined) {
    this.first = first
    this.last = first
    this.#end = end
  }

  /** Accepts a path that follows the last one and lies within the gap. */
  take(path: string): boolean {
    if (Paths.compare(path, this.last) <= 0) return false
    if (this.#end !== undefined && Paths.compare(path, this.#end) >= 0) return false

    this.last = path
    this.count++
    return true
  }
}
