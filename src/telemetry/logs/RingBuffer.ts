/** A ring buffer with independent read cursors. Invariants: M5 (total size is bounded, but the newest item is always
 * kept). PURE. */
export interface Piece<A> {
  readonly value: A
  readonly size: number
  /** The amount added to a reader's `missed` total if this item is evicted before it is read. */
  readonly count: number
}

interface Kept<A> extends Piece<A> {
  /** The sum of all earlier items' counts. */
  readonly before: number
}

export interface Cursor {
  readonly at: number
  readonly count: number
}

export class RingBuffer<A> {
  readonly #most: number
  #pieces: Array<Kept<A>> = []
  /** The sequence number of the oldest retained item. */
  #first = 0
  #size = 0
  #count = 0

  constructor(most: number) {
    this.#most = most
  }

  /** The cursor after the newest item. */
  get end(): Cursor {
    return { at: this.#first + this.#pieces.length, count: this.#count }
  }

  push(piece: Piece<A>): void {
    this.#pieces.push({ ...piece, before: this.#count })
    this.#count += piece.count
    this.#size += piece.size
    while (this.#size > this.#most && this.#pieces.length > 1) {
      this.#size -= this.#pieces.shift()?.size ?? 0
      this.#first++
    }
  }

  /** Returns the next item, or undefined if the reader has caught up. `missed` is the total `count` of the items
   * that were evicted before the reader reached them. */
  next({ at, count }: Cursor): { readonly value: A; readonly cursor: Cursor; readonly missed: number } | undefined {
    const from = Math.max(at, this.#first)
    const piece = this.#pieces[from - this.#first]
    if (piece === undefined) return undefined
    const cursor = { at: from + 1, count: piece.before + piece.count }
    return { value: piece.value, cursor, missed: piece.before - count }
  }
}
