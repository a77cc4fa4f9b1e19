/** Lets the watchdog stop a blocked event loop from starting any more calls, and learn exactly which it has started. The
 * node can then retry the others elsewhere, whatever their method.
 *
 * Each thread writes its own cell before it reads the other's, so at least one of them sees the other's write. */

const cells = { isClosed: 0, stream: 1, member: 2, isLoading: 3 }

export class Fence {
  readonly buffer: SharedArrayBuffer
  readonly #cells: Int32Array

  constructor(buffer = new SharedArrayBuffer(16)) {
    this.buffer = buffer
    this.#cells = new Int32Array(buffer)
  }

  /** Whether the latest member to be entered is loading. */
  get isLoading(): boolean {
    return Atomics.load(this.#cells, cells.isLoading) === 1
  }

  /** Records the member whose code is about to run. */
  enter(member: number, isLoading: boolean): void {
    this.#cells[cells.member] = member
    this.#cells[cells.isLoading] = Number(isLoading)
  }

  /** Records that a call is about to start. Returns false if it must not. */
  pass(stream: number, member: number): boolean {
    if (this.#cells[cells.isClosed] === 1) return false
    this.enter(member, false)
    Atomics.store(this.#cells, cells.stream, stream)
    return Atomics.load(this.#cells, cells.isClosed) === 0
  }

  /** Returns the last call that may have started, and the latest member to be entered. */
  close(): { readonly stream: number; readonly member: number } {
    Atomics.store(this.#cells, cells.isClosed, 1)
    return { stream: Atomics.load(this.#cells, cells.stream), member: Atomics.load(this.#cells, cells.member) }
  }
}
