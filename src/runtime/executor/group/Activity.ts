/** Shows the watchdog, through shared memory, whether a group's event loop is running a member's code and how much memory
 * it uses. The watchdog therefore needs the inspector only when there is something to see, and can sleep while no code
 * runs. Only the event loop's thread writes the cells, except that the watchdog marks itself as asleep. */

const cells = { state: 0, turns: 1, usedMb: 2, weighed: 3 }
const states = { idle: 0, running: 1, asleep: 2 }

/** A member may replace the originals. */
const { add, compareExchange, exchange, load, notify, store, wait } = Atomics

export class Activity {
  readonly buffer: SharedArrayBuffer
  readonly #cells: Int32Array

  constructor(buffer = new SharedArrayBuffer(16)) {
    this.buffer = buffer
    this.#cells = new Int32Array(buffer)
  }

  /** True from the first member's code in a turn of the event loop until the end of that turn. */
  get isRunning(): boolean {
    return load(this.#cells, cells.state) === states.running
  }

  /** Counts those turns. It wraps around. */
  get turns(): number {
    return load(this.#cells, cells.turns)
  }

  /** At least the memory that was in use when code last ran. */
  get usedMb(): number {
    return load(this.#cells, cells.usedMb)
  }

  /** The latest member whose unload the node wants an audit for. */
  get weighed(): number {
    return load(this.#cells, cells.weighed)
  }

  begin(): void {
    add(this.#cells, cells.turns, 1)
    if (exchange(this.#cells, cells.state, states.running) === states.asleep) notify(this.#cells, cells.state)
  }

  end(): void {
    store(this.#cells, cells.state, states.idle)
  }

  noteMemory(mb: number): void {
    store(this.#cells, cells.usedMb, mb + 1)
  }

  noteWeighed(member: number): void {
    store(this.#cells, cells.weighed, member)
  }

  /** Blocks the watchdog until a turn begins, unless one has since `turns`. */
  sleep(turns: number, withinMs: number): void {
    compareExchange(this.#cells, cells.state, states.idle, states.asleep)
    if (this.turns === turns) wait(this.#cells, cells.state, states.asleep, withinMs)
  }
}
