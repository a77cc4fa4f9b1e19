/** Holds the next batch for a moment, so that the nodes which were just answered can join it. Otherwise, busy nodes take
 * turns in half-empty batches, which costs a fifth more CPU time at full load. A single caller never waits. */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"

const maxWaitMs = 10

export class BatchDelay {
  readonly #now: () => number
  readonly #gathered = Latch.makeUnsafe(true)
  #expected = 0
  #startedAt = 0
  #deadline = 0

  constructor(now: () => number) {
    this.#now = now
  }

  /** Records the end of a batch. The next waits at most as long as this one took. */
  answer(count: number): void {
    const now = this.#now()
    this.#expected = count
    this.#deadline = now + Math.min(maxWaitMs, now - this.#startedAt)
    this.#gathered.closeUnsafe()
  }

  add(): void {
    if (--this.#expected <= 0) this.#gathered.openUnsafe()
  }

  readonly await: Effect.Effect<unknown> = Effect.suspend(() => {
    const leftMs = this.#expected > 0 ? this.#deadline - this.#now() : 0
    const wait = leftMs > 0 ? Effect.asVoid(Effect.timeoutOption(this.#gathered.await, leftMs)) : Effect.void
    return Effect.map(wait, () => this.#startedAt = this.#now())
  })
}
