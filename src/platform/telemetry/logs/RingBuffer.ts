/** A ring buffer with independent read cursors. Invariants: M5 (total size is bounded, but the newest item is always
 * kept). PURE. */
export interface Chunk<A> {
  readonly value: A
  readonly size: number
  /** The amount added to a reader's `missed` total if this item is evicted before it is read. */
  readonly count: number
}

interface Kept<A> extends Chunk<A> {
  /** The sum of all earlier items' counts. */
  readonly before: number
}

export interface Cursor {
  readonly at: number
  readonly count: number
}

export class RingBuffer<A> {
  readonly #most: number
  #chunks: Array<Kept<A>> = []
  /** The sequence number of the oldest retained item. */
  #first = 0
  #size = 0
  #count = 0

  constructor(most: number) {
    this.#most = most
  }

  /** The cursor after the newest item. */
  get end(): Cursor {
    return { at: this.#first + this.#chunks.length, count: this.#count }
  }

  push(chunk: Chunk<A>): void {
    this.#chunks.push({ ...chunk, before: this.#count })
    this.#count += chunk.count
    this.#size += chunk.size
    while (this.#size > this.#most && this.#chunks.length > 1) {
      this.#size -= this.#chunks.shift()?.size ?? 0
      this.#first++
    }
  }

  /** Returns the next item, or undefined if the reader has caught up. `missed` is the total `count` of the items
   * that were evicted before the reader reached them. */
  next({ at, count }: Cursor): { readonly value: A; readonly cursor: Cursor; readonly missed: number } | undefined {
    const from = Math.max(at, this.#first)
    const chunk = this.#chunks[from - this.#first]
    if (chunk === undefined) return undefined
    const cursor = { at: from + 1, count: chunk.before + chunk.count }
    return { value: chunk.value, cursor, missed: chunk.before - count }
  }
}
