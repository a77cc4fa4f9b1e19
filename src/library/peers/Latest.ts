/** Streams a mutable value without buffering: a slow reader skips to the latest state. */
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"

export class Latest {
  private readonly readers = new Set<Queue.Queue<void>>()

  /** Wakes every reader. Call it after each change. */
  notify(): void {
    for (const reader of this.readers) Queue.offerUnsafe(reader, undefined)
  }

  /** Emits the result of `read` immediately, and again whenever the value changes. */
  stream<A>(read: Effect.Effect<A>): Stream.Stream<A> {
    return Stream.unwrap(Effect.gen({ self: this }, function*() {
      const reader = yield* Queue.dropping<void>(1)
      yield* Effect.acquireRelease(
        Effect.sync(() => this.readers.add(reader)),
        () => Effect.sync(() => this.readers.delete(reader))
      )
      yield* Queue.offer(reader, undefined)
      return Stream.mapEffect(Stream.fromQueue(reader), () => read)
    }))
  }
}
