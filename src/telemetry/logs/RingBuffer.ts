/** The last pieces of something that is read by many, each at its own pace. PURE.
 *
 * Boundary: knows no reader. One that comes back too late learns from its cursor how much it missed.
 * Invariants: M5 (the size of all pieces; the last one is always kept). */
export interface Piece<A> {
  readonly value: A
  readonly size: number
  /** what a reader who missed it has missed */
  readonly count: number
}

interface Kept<A> extends Piece<A> {
  /** the counts of all before it */
  readonly before: number
}

/** Where a reader is. */
export interface Cursor {
  readonly at: number
  readonly count: number
}

export class RingBuffer<A> {
  readonly #most: number
  #pieces: Array<Kept<A>> = []
  /** The number of the first piece that is kept. */
  #first = 0
  #size = 0
  #count = 0

  constructor(most: number) {
    this.#most = most
  }

  /** Behind everything. */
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

  /** The next piece, and how much was missed before it; undefined while there is none. */
  next({ at, count }: Cursor): { readonly value: A; readonly cursor: Cursor; readonly missed: number } | undefined {
    const from = Math.max(at, this.#first)
    const piece = this.#pieces[from - this.#first]
    if (piece === undefined) return undefined
    const cursor = { at: from + 1, count: piece.before + piece.count }
    return { value: piece.value, cursor, missed: piece.before - count }
  }
}
