/** Lets the watchdog stop a blocked event loop from starting any more calls, and learn exactly which it has started. The
 * node can then retry the others elsewhere, whatever their method.
 *
 * Each thread writes its own cell before it reads the other's, so at least one of them sees the other's write. */

const cells = { isClosed: 0, stream: 1, isLoading: 2, evaluatingSince: 3, evaluated: 4 }

/** Members may replace `Date.now`. The result wraps around, and is never 0. */
const { now } = Date
const stamp = (): number => now() | 1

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

  /** How long a bundle's top-level code has been running, or 0 if none is. */
  get evaluatingMs(): number {
    const since = Atomics.load(this.#cells, cells.evaluatingSince)
    return since === 0 ? 0 : (stamp() - since) | 0
  }

  /** The member whose top-level code is running, if there is one. */
  get evaluatingMember(): number | undefined {
    const isRunning = Atomics.load(this.#cells, cells.evaluatingSince) !== 0
    return isRunning ? Atomics.load(this.#cells, cells.evaluated) : undefined
  }

  evaluate<A>(member: number, job: () => A): A {
    Atomics.store(this.#cells, cells.evaluated, member)
    Atomics.store(this.#cells, cells.evaluatingSince, stamp())
    try {
      return job()
    } finally {
      Atomics.store(this.#cells, cells.evaluatingSince, 0)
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
