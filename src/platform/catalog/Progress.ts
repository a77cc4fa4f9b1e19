/** Lets a wait last for as long as files keep moving, so that a slow link makes a transfer slow instead of failing it.
 *
 * A node often waits for a peer that is fetching from a third. Each node therefore keeps one timestamp: the latest
 * progress of its own downloads, or of any peer that it is waiting for. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import { monotonicTime } from "../../library/actor/MonotonicClock.ts"

/** How long a transfer that has begun may pause. After a five-second outage, TCP can take this long to resume. */
export const stallMs = 15_000

export class Progress {
  #at = -Infinity

  /** Records that a chunk has arrived. */
  readonly note: Effect.Effect<void> = Effect.map(monotonicTime, (now) => void (this.#at = now))

  /** The time since the latest progress, or null if there has been none. */
  readonly idleMs: Effect.Effect<number | null> = Effect.map(
    monotonicTime,
    (now) => this.#at === -Infinity ? null : now - this.#at
  )

  /** Adopts a peer's progress. The time is counted from before the request, so that two nodes that wait for each other
   * cannot keep each other's waits alive. */
  readonly follow = <E>(idleMs: Effect.Effect<number | null, E>): Effect.Effect<void, E> =>
    Effect.zipWith(monotonicTime, idleMs, (askedAt, idle) => {
      if (idle !== null) this.#at = Math.max(this.#at, askedAt - idle)
    })

  /** Completes once `within` has passed without any progress, or once a transfer has stalled. */
  readonly stalled = (within: Duration.Input): Effect.Effect<void> =>
    Effect.gen({ self: this }, function*() {
      const began = yield* monotonicTime
      const withinMs = Duration.toMillis(within)
      for (let leftMs = withinMs; leftMs > 0;) {
        yield* Effect.sleep(Math.ceil(leftMs))
        leftMs = this.#at > began ? this.#at + Math.max(withinMs, stallMs) - (yield* monotonicTime) : 0
      }
    })
}
