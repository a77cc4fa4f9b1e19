/** Enforces the same timeout on many calls, using a single timer. Giving each call its own fiber and timer would
 * account for a quarter of the cost of a route lookup.
 *
 * Canceling a call can block on a stalled connection, so this module does not wait for cancellation to finish. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Alarm from "../membership/Alarm.ts"

interface PendingCall {
  /** Monotonic time in milliseconds. */
  until: number
  readonly late: () => void
}

/** Starts a call and returns a function that cancels it. `done` is called once, possibly synchronously, and receives
 * undefined if the call failed. */
export type CancelableCall<A> = (done: (answer: A | undefined) => void) => () => void

export interface Deadline<A> {
  /** Returns the call's result, or the fallback value if it fails or times out. */
  readonly bound: (begin: CancelableCall<A>) => Effect.Effect<A>
  /** Adapts an effect for use with `bound`. */
  readonly forked: <E>(call: Effect.Effect<A, E>) => CancelableCall<A>
}

export const make = Effect.fnUntraced(function*<A>(millis: () => number, fallback: A) {
  const clock = yield* Clock.Clock
  const fork = Effect.runForkWith(yield* Effect.context<never>())
  const fallbackExit = Exit.succeed(fallback)
  // All calls share one timeout, so insertion order is also expiry order. If the timeout shrinks, a call can
  // get as long as its predecessor.
  const all = new Set<PendingCall>()
  const some = Latch.makeUnsafe(false)
  const watch = Effect.suspend(() => {
    const now = Alarm.monotonicMillis(clock)
    for (const waiting of all) {
      if (waiting.until > now) return Effect.sleep(Math.ceil(waiting.until - now))
      all.delete(waiting)
      waiting.late()
    }
    some.closeUnsafe()
    return some.await
  })
  yield* Effect.forkScoped(Effect.forever(watch))
  const bound: Deadline<A>["bound"] = (begin) =>
    Effect.callback<A>((resume) => {
      let over = false
      const end = (answer: Exit.Exit<A>): void => {
        over = true
        all.delete(waiting)
        resume(answer)
      }
      const waiting: PendingCall = {
        until: 0,
        late: () => {
          end(fallbackExit)
          cancel()
        }
      }
      const cancel = begin((answer) => end(answer === undefined ? fallbackExit : Exit.succeed(answer)))
      if (!over) {
        // Start the timeout after `begin`, because one-time setup during the first call could take longer than the
        // timeout.
        waiting.until = Alarm.monotonicMillis(clock) + millis()
        all.add(waiting)
        some.openUnsafe()
      }
      return Effect.sync(() => {
        all.delete(waiting)
        cancel()
      })
    })
  const forked: Deadline<A>["forked"] = (call) => (done) => {
    const calling = fork(call)
    calling.addObserver((exit) => done(Exit.isSuccess(exit) ? exit.value : undefined))
    return () => calling.interruptUnsafe()
  }
  return { bound, forked } satisfies Deadline<A>
})
