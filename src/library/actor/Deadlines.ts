/** Watches many short calls with one timer. `Effect.timeout` would start and interrupt a sleeping fiber for each.
 *
 * Invariants: M5 (one timer, and one entry for each running call). */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import { Countdown } from "./Countdown.ts"

export interface Deadlines {
  /** Runs an effect. If it is still running after `ms`, not counting pauses of this process, starts `rival`, and the first of them to end wins. A rival that
   * fails at once makes this a timeout. */
  readonly raceAfter: <A, E, R, E2>(
    effect: Effect.Effect<A, E, R>,
    ms: number,
    rival: () => Effect.Effect<never, E2>
  ) => Effect.Effect<A, E | E2, R>
}

interface Entry {
  readonly countdown: Countdown
  readonly onDue: () => void
}

/** While calls follow each other this closely, the timer outlives them, so that the next ones need none. After a rare
 * call, it would only wake an idle process. */
const busyMs = 250

/** No deadline expires after the scope has closed. */
export const make: Effect.Effect<Deadlines, never, Scope.Scope> = Effect.gen(function*() {
  const clock = yield* Clock.Clock
  const scope = yield* Effect.scope
  const fork = Effect.runForkWith(yield* Effect.context())
  const now = (): number => Number(clock.monotonicTimeNanosUnsafe()) / 1e6
  const entries = new Set<Entry>()
  /** Never later than any entry. */
  let timer: { readonly at: number; readonly fiber: Fiber.Fiber<void> } | undefined
  let emptiedAt = -Infinity

  const stopTimer = (): void => {
    timer?.fiber.interruptUnsafe()
    timer = undefined
  }

  const onEmpty = (at: number): void => {
    if (at > emptiedAt + busyMs) stopTimer()
    emptiedAt = at
  }

  const wakeBy = (at: number): void => {
    if (at >= (timer?.at ?? Infinity)) return
    stopTimer()
    const sleep = Effect.sleep(Math.max(1, Math.round(at - now())))
    timer = { at, fiber: Fiber.runIn(fork(Effect.map(sleep, () => expire(Math.max(at, now())))), scope) }
  }

  const expire = (until: number): void => {
    timer = undefined
    const due: Array<Entry> = []
    let next = Infinity
    for (const entry of entries) {
      if (entry.countdown.advance(until)) due.push(entry)
      else next = Math.min(next, entry.countdown.wakeAt)
    }

    wakeBy(next)
    for (const entry of due) if (entries.delete(entry)) entry.onDue()
  }

  const watch = <A, E, E2>(fiber: Fiber.Fiber<A, E>, ms: number, rival: () => Effect.Effect<never, E2>) =>
    Effect.callback<A, E | E2>((resume) => {
      const onDue = () => resume(Effect.raceFirst(Fiber.join(fiber), Effect.suspend(rival)))
      const entry = { countdown: new Countdown({ ms, now: now() }), onDue }
      entries.add(entry)
      fiber.addObserver((exit) => {
        if (!entries.delete(entry)) return
        if (entries.size === 0) onEmpty(now())
        resume(exit)
      })
      if (entries.has(entry)) wakeBy(entry.countdown.wakeAt)
    })

  return {
    raceAfter: (effect, ms, rival) =>
      Effect.acquireUseRelease(
        Effect.forkDetach(effect, { startImmediately: true }),
        (fiber) => watch(fiber, ms, rival),
        (fiber) => fiber.pollUnsafe() === undefined ? Fiber.interrupt(fiber) : Effect.void
      )
  }
})
