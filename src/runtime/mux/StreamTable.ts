/** A hash table of open streams, keyed by ID. PURE.
 *
 * Streams are added and removed too often for a `Map` to perform well. V8 keeps replacing the map's backing table, and
 * links each discarded table to its replacement. Once a table is promoted to the old generation, all later tables and
 * their streams stay in memory until the next full garbage collection. */

export interface Numbered<A> {
  readonly id: number
  /** The next entry in the same bucket. */
  nextInBucket: A | undefined
}

const bucketCount = 256

export class StreamTable<A extends Numbered<A>> {
  readonly #buckets = Array.from<A | undefined>({ length: bucketCount })
  #size = 0

  get size(): number {
    return this.#size
  }

  get(id: number): A | undefined {
    let found = this.#buckets[id % bucketCount]
    while (found !== undefined && found.id !== id) found = found.nextInBucket
    return found
  }

  /** The stream's ID must not be in the table yet. */
  add(stream: A): void {
    const bucket = stream.id % bucketCount
    stream.nextInBucket = this.#buckets[bucket]
    this.#buckets[bucket] = stream
    this.#size++
  }

  remove(stream: A): void {
    const bucket = stream.id % bucketCount
    let before: A | undefined
    let found = this.#buckets[bucket]
    while (found !== undefined && found !== stream) {
      before = found
      found = found.nextInBucket
    }
    if (found === undefined) return
    if (before === undefined) this.#buckets[bucket] = found.nextInBucket
    else before.nextInBucket = found.nextInBucket
    found.nextInBucket = undefined
    this.#size--
  }

  /** Returns all streams, oldest first. */
  list(): ReadonlyArray<A> {
    const all: Array<A> = []
    for (const first of this.#buckets) for (let one = first; one !== undefined; one = one.nextInBucket) all.push(one)
    return all.sort((a, b) => a.id - b.id)
  }

  /** Removes and returns all streams, oldest first. */
  takeAll(): ReadonlyArray<A> {
    const all = this.list()
    for (const one of all) one.nextInBucket = undefined
    this.#buckets.fill(undefined)
    this.#size = 0
    return all
  }
}
