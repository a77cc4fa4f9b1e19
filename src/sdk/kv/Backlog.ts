/** Holds the operations that an instance has yet to send. They leave in order, except in overload: once the oldest has
 * waited for a second, new ones get half of the capacity. Otherwise, every call would be slow for as long as the backlog
 * of a burst lasts. Writes to one key always keep their order. Times are monotonic, in milliseconds. PURE. */

export interface Waiting {
  readonly since: number
  /** Its share of the operations in flight. */
  readonly units: number
  /** The key of a write. */
  readonly key: string | undefined
}

const maxWaitMs = 1000

/** Returns the first items, up to the one that uses up `room`. */
const fitting = <A extends Waiting>(items: ReadonlyArray<A>, room: number): Array<A> => {
  let used = 0
  return items.filter(({ units }) => (used += units) - units < room)
}

export class Backlog<A extends Waiting> {
  readonly #items: Array<A> = []
  /** The number of waiting writes to each key. */
  readonly #writes = new Map<string | undefined, number>()
  /** The units that new operations have had beyond their half. */
  #lead = 0

  get length(): number {
    return this.#items.length
  }

  add(item: A): void {
    this.#items.push(item)
    this.#count(item, 1)
  }

  /** Removes about `room` units, or all if there are fewer. */
  take(room: number, now: number): ReadonlyArray<A> {
    if (room <= 0) return []
    if (this.#items.length === 1) {
      if (this.#writes.size > 0) this.#writes.clear()
      this.#lead = 0
      return this.#items.splice(0)
    }

    const hasWaited = now > (this.#items[0]?.since ?? now) + maxWaitMs
    const isOverloaded = hasWaited && fitting(this.#items.slice(0, room), room).length < this.#items.length
    const newest = isOverloaded && this.#lead === 0 ? this.#takeNewest(room, now) : []
    const ahead = newest.reduce((sum, { units }) => sum + units, 0)
    const oldest = this.#items.splice(0, fitting(this.#items.slice(0, room), room - ahead).length)
    this.#lead = Math.max(0, oldest.reduce((lead, { units }) => lead - units, this.#lead + ahead))

    const taken = [...newest, ...oldest]
    for (const item of taken) this.#count(item, -1)
    return taken
  }

  #takeNewest(room: number, now: number): ReadonlyArray<A> {
    const last = this.#items.splice(-room)
    const mayOvertake = ({ key, since }: A): boolean => now < since + maxWaitMs && (this.#writes.get(key) ?? 1) === 1
    const taken = new Set(fitting(last.filter(mayOvertake).reverse(), room))
    for (const item of last) if (!taken.has(item)) this.#items.push(item)
    return [...taken].reverse()
  }

  #count({ key }: A, change: 1 | -1): void {
    if (key === undefined) return
    const count = (this.#writes.get(key) ?? 0) + change
    if (count === 0) this.#writes.delete(key)
    else this.#writes.set(key, count)
  }
}
