/** The open streams of a connection by their number, while many come and go. PURE.
 *
 * It is not a `Map` because of the garbage collector: a `Map` replaces its table again and again, each old table points to the next,
 * and one that was promoted keeps all later ones with everything that hangs on their streams, until the next full collection. Here what was removed
 * points to nothing. */

export interface Numbered<A> {
  readonly id: number
  /** Another one in the same place. */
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

  /** Its number must be new. */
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

  /** All of them, in the order in which they were opened; none is left here. */
  takeAll(): ReadonlyArray<A> {
    const all: Array<A> = []
    for (const first of this.#places) for (let one = first; one !== undefined; one = one.beside) all.push(one)
    for (const one of all) one.beside = undefined
    this.#places.fill(undefined)
    this.#size = 0
    return all.sort((a, b) => a.id - b.id)
  }
}
