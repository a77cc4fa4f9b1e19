/** The types for borrowing a buffer from a `BufferPool`. They do not depend on Node.js. PURE. */

/** Returns a buffer to its pool. It can serve as a write callback: after an error, the buffer is not reused. */
export type Release = (error?: Error | null) => void

export interface Lease {
  readonly bytes: Uint8Array
  /** Undefined if the buffer is too small or too large to be reused. */
  readonly release: Release | undefined
}

export interface Allocator {
  take(length: number): Lease
}
