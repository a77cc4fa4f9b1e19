/** Lines up an instance's transactions on a contended key, so that only instances compete for it. A turn can pass
 * its unsent commit to the next.
 *
 * Invariants: M5 (a line exists only while it is used, and the waiting transactions are bounded). */
import * as Bounded from "../../os/Bounded.ts"
import { KvError } from "./KvError.ts"

/** A turn also ends after this long, because its function may be waiting for a transaction behind it. */
const maxTurnMs = 1000
const lingerMs = 100
const maxContended = 256
const maxWaiting = 100_000

export interface Turn<A> {
  /** What the previous turn has passed on. */
  readonly inherited: A | undefined
  readonly hasNext: () => boolean
  /** It is safe to repeat. */
  readonly end: (passed?: A) => void
}

export class Turns<A> {
  /** The end of the last turn in each key's line. */
  readonly #lines = new Map<string, Promise<A | undefined>>()
  readonly #contendedAt = new Map<string, number>()
  #waiting = 0

  isContended(key: string, now: number): boolean {
    return this.#lines.has(key) || now < (this.#contendedAt.get(key) ?? -Infinity) + lingerMs
  }

  /** A shared commit empties its line. Without this, its callers' next transactions would all run at once, and lose. */
  noteContention(key: string, now: number): void {
    Bounded.set(this.#contendedAt, key, now, maxContended)
  }

  async take(key: string): Promise<Turn<A>> {
    if (this.#waiting >= maxWaiting) {
      throw new KvError("overloaded", `the instance has ${maxWaiting} transactions waiting: await some first`)
    }

    const previous = this.#lines.get(key)
    const { promise, resolve } = Promise.withResolvers<A | undefined>()
    this.#lines.set(key, promise)
    this.#waiting++
    const inherited = await previous
    this.#waiting--

    let isOver = false
    const end = (passed?: A): void => {
      isOver = true
      clearTimeout(timer)
      if (this.#lines.get(key) === promise) this.#lines.delete(key)
      resolve(passed)
    }
    const timer = setTimeout(() => end(), maxTurnMs)
    return { inherited, hasNext: () => !isOver && this.#lines.get(key) !== promise, end }
  }
}
