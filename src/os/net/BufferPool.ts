/** Reuses the buffers of large bodies. Allocating one per chunk costs more than copying, because of page faults and
 * garbage collection.
 *
 * A buffer has a single owner, who may call `release` once nothing reads the bytes any more. A buffer that is never
 * released is garbage collected, so when in doubt, do not release it. Buffers contain stale data: fill them completely,
 * and never give them to user code. PURE.
 *
 * Invariants: M5 (at most `maxFreeBytes` per size, until the next full garbage collection). */
import type { Allocator, Lease, Release } from "./BufferLease.ts"

const minBytes = 16 * 1024
const maxBytes = 256 * 1024
const maxFreeBytes = 4 * 1024 * 1024

export class BufferPool implements Allocator {
  /** The free buffers, by the base-2 logarithm of their size. They are held weakly, so an idle pool uses no memory. */
  readonly #free: Array<WeakRef<Array<Buffer>> | undefined> = []

  take(length: number): Lease {
    if (length < minBytes || length > maxBytes) return { bytes: Buffer.allocUnsafe(length), release: undefined }
    const order = 32 - Math.clz32(length - 1)
    let buffer: Buffer | undefined = this.#free[order]?.deref()?.pop() ?? Buffer.allocUnsafeSlow(1 << order)
    const release: Release = (error) => {
      if (buffer !== undefined && !error) this.#put(order, buffer)
      buffer = undefined
    }
    return { bytes: buffer.subarray(0, length), release }
  }

  #put(order: number, buffer: Buffer): void {
    const free = this.#free[order]?.deref()
    if (free === undefined) this.#free[order] = new WeakRef([buffer])
    else if (free.length < maxFreeBytes >> order) free.push(buffer)
  }
}

/** Returns a `Release` that frees a chunk which Node.js allocated for one read, and which only the caller references.
 * Left to the garbage collector, such chunks cause a full collection every few dozen megabytes. */
export const disposer = ({ buffer, length }: Uint8Array): Release | undefined => {
  if (length < minBytes || length !== buffer.byteLength || !(buffer instanceof ArrayBuffer)) return undefined
  return (error) => {
    if (!error && !buffer.detached) buffer.transfer(0)
  }
}

/** This thread's pool. */
export const shared = new BufferPool()
