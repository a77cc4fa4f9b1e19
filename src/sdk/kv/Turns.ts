/** Lines up an instance's transactions on a contended key, so that only instances compete for it.
 *
 * Invariants: M5 (a line exists only while it is used, and the waiting transactions are bounded). */
import { KvError } from "./KvError.ts"

/** A turn also ends after this long, because its function may be waiting for a transaction behind it. */
const maxTurnMs = 1000
const maxWaiting = 100_000

export class Turns {
  /** The end of the last turn in each key's line. */
  readonly #lines = new Map<string, Promise<void>>()
  #waiting = 0

  isContended(key: string): boolean {
    return this.#lines.has(key)
  }

  /** Waits for a turn, and returns the function that ends it. */
  async take(key: string): Promise<() => void> {
    if (this.#waiting >= maxWaiting) {
      throw new KvError("overloaded", `the instance has ${maxWaiting} transactions waiting: await some first`)
    }

    const previous = this.#lines.get(key)
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#lines.set(key, promise)
    this.#waiting++
    await previous
    this.#waiting--

    const end = (): void => {
      clearTimeout(timer)
      if (this.#lines.get(key) === promise) this.#lines.delete(key)
      resolve()
    }
    const timer = setTimeout(end, maxTurnMs)
    return end
  }
}
