/** A hash table of open streams, keyed by ID. PURE.
 *
 * A `Map` performs poorly under this much churn. V8 links each discarded backing table to its successor, so one
 * table promoted to the old generation keeps all later ones, and their streams, alive until the next full garbage
 * collection. */

export interface Numbered<A> {
  readonly id: number
  /** The next entry in the same bucket. */
  beside: A | undefined
}

const places = 256

export class StreamTable<A extends Numbered<A>> {
  readonly #places = Array.from<A | undefined>({ length: places })
  #size = 0

  get size(): number {
    return this.#size
  }

  get(id: number): A | undefined {
    let found = this.#places[id % places]
    while (found !== undefined && found.id !== id) found = found.beside
    return found
  }

  /** The stream's ID must not be in the table yet. */
  add(stream: A): void {
    const place = stream.id % places
    stream.beside = this.#places[place]
    this.#places[place] = stream
    this.#size++
  }

  remove(stream: A): void {
    const place = stream.id % places
    let before: A | undefined
    let found = this.#places[place]
    while (found !== undefined && found !== stream) {
      before = found
      found = found.beside
    }
    if (found === undefined) return
    if (before === undefined) this.#places[place] = found.beside
    else before.beside = found.beside
    found.beside = undefined
    this.#size--
  }

  /** Removes and returns all streams, oldest first. */
  takeAll(): ReadonlyArray<A> {
    const all: Array<A> = []
    for (const first of this.#places) for (let one = first; one !== undefined; one = one.beside) all.push(one)
    for (const one of all) one.beside = undefined
    this.#places.fill(undefined)
    this.#size = 0
    return all.sort((a, b) => a.id - b.id)
  }
}
