/** Lets the watchdog stop a blocked event loop from starting any more calls, and learn exactly which it has started. The
 * node can then retry the others elsewhere, whatever their method.
 *
 * Each thread writes its own cell before it reads the other's, so at least one of them sees the other's write. */

const cells = { isClosed: 0, stream: 1, isLoading: 2, deadline: 3, evaluated: 4 }

/** Members may replace `Date.now`. The result wraps around, and is never 0. */
const { now } = Date
const stamp = (afterMs = 0): number => (now() + afterMs) | 1

export class Fence {
  readonly buffer: SharedArrayBuffer
  readonly #cells: Int32Array

  constructor(buffer = new SharedArrayBuffer(20)) {
    this.buffer = buffer
    this.#cells = new Int32Array(buffer)
  }

  /** Whether a load has begun since the latest call. */
  get isLoading(): boolean {
    return Atomics.load(this.#cells, cells.isLoading) === 1
  }

  noteLoad(): void {
    this.#cells[cells.isLoading] = 1
  }

  /** The time until a bundle's top-level code times out, if any is running. */
  get remainingMs(): number | undefined {
    const deadline = Atomics.load(this.#cells, cells.deadline)
    return deadline === 0 ? undefined : (deadline - stamp()) | 0
  }

  /** The member whose top-level code is running, if there is one. */
  get evaluatingMember(): number | undefined {
    const isRunning = Atomics.load(this.#cells, cells.deadline) !== 0
    return isRunning ? Atomics.load(this.#cells, cells.evaluated) : undefined
  }

  evaluate<A>({ member, timeoutMs }: { readonly member: number; readonly timeoutMs: number }, job: () => A): A {
    Atomics.store(this.#cells, cells.evaluated, member)
    Atomics.store(this.#cells, cells.deadline, stamp(timeoutMs))
    try {
      return job()
    } finally {
      Atomics.store(this.#cells, cells.deadline, 0)
    }
  }

  /** Records that a call is about to start. Returns false if it must not. */
  pass(stream: number): boolean {
    if (this.#cells[cells.isClosed] === 1) return false
    this.#cells[cells.isLoading] = 0
    Atomics.store(this.#cells, cells.stream, stream)
    return Atomics.load(this.#cells, cells.isClosed) === 0
  }

  /** Returns the stream of the last call that may have started. */
  close(): number {
    Atomics.store(this.#cells, cells.isClosed, 1)
    return Atomics.load(this.#cells, cells.stream)
  }
}
