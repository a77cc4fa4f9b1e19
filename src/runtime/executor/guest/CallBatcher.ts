/** Starts calls in batches that each run for a few milliseconds, and yields to the event loop between batches.
 *
 * Running a large burst in one go would delay the first response and make the worker miss pings. The batch size
 * adapts to recent call durations. Invariants: M5 (the queue is bounded by the connection's stream limit). */

const DefaultTurnMs = 3
const MaxBatch = 256

export class CallBatcher {
  readonly #queue: Array<() => void> = []
  readonly #afterBatch: (started: number, queued: number) => void
  readonly #turnMs: number
  #scheduled = false
  #started = 0
  #ran = 0
  #total = 0
  #batch = MaxBatch
  #average = 0

  /** `afterBatch` receives the number of calls started so far and the number still queued. */
  constructor(afterBatch: (started: number, queued: number) => void, turnMs = DefaultTurnMs) {
    this.#afterBatch = afterBatch
    this.#turnMs = turnMs
  }

  add(job: () => void): void {
    const begins = !this.#scheduled
    if (begins) {
      this.#scheduled = true
      this.#started = performance.now()
      this.#ran = 0
    }
    if (this.#queue.length > 0 || !this.#hasCapacity()) {
      this.#queue.push(job)
      return
    }
    this.#ran++
    job()
    // Schedule the next batch last, so that scheduling does not delay the first call.
    if (begins) setImmediate(this.#turn)
  }

  readonly #turn = (): void => {
    const now = performance.now()
    if (this.#ran > 0) {
      this.#average = this.#average * 0.75 + (now - this.#started) / this.#ran * 0.25
      this.#batch = Math.max(1, Math.min(MaxBatch, Math.floor(this.#turnMs / Math.max(this.#average, 0.001))))
    }
    this.#total += this.#ran
    this.#afterBatch(this.#total, this.#queue.length)
    if (this.#queue.length === 0) {
      this.#scheduled = false
      return
    }
    this.#started = now
    this.#ran = 0
    // Let the event loop poll for I/O before the next batch.
    setImmediate(this.#turn)
    while (this.#queue.length > 0 && this.#hasCapacity()) {
      this.#ran++
      this.#queue.shift()?.()
    }
  }

  #hasCapacity(): boolean {
    return this.#ran < this.#batch && (this.#ran === 0 || performance.now() - this.#started < this.#turnMs)
  }
}
