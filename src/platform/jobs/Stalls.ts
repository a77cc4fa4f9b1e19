/** Reports work that keeps failing. Brief failures are normal during failovers and restarts, so a failure becomes a
 * problem only once it has lasted for 45 seconds. */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as FiberSet from "effect/FiberSet"
import type * as Scope from "effect/Scope"
import * as Problems from "../../library/actor/Problems.ts"

export interface Stalls {
  /** Records a failed attempt. A stall ends by itself if no attempt fails for 30 seconds. */
  readonly note: (key: string, problem: Problems.Report) => void
  /** Records that the work has made progress. */
  readonly clear: (key: string) => void
}

interface Stall {
  problem: Problems.Report
  /** The number of ticks since the last failed attempt. */
  quiet: number
  fiber?: Fiber.Fiber<unknown>
}

/** Time is counted in ticks, which changes to the system clock do not affect. */
const tickMs = 15_000
const ticksUntilReport = 3

export const make: Effect.Effect<Stalls, never, Scope.Scope> = Effect.map(FiberSet.makeRuntime(), (fork) => {
  const stalls = new Map<string, Stall>()
  const watch = Effect.fnUntraced(function*(key: string, stall: Stall) {
    for (let ticks = 0; stall.quiet++ < 2; ticks++) {
      if (ticks >= ticksUntilReport && stall.quiet === 1) yield* Problems.report(key, stall.problem)
      yield* Effect.sleep(tickMs)
    }
    stalls.delete(key)
  })
  return {
    note: (key, problem) => {
      const stall = Object.assign(stalls.get(key) ?? {}, { problem, quiet: 0 }) as Stall
      stalls.set(key, stall)
      stall.fiber ??= fork(Effect.ensuring(watch(key, stall), Problems.resolve(key)))
    },
    clear: (key) => {
      stalls.get(key)?.fiber?.interruptUnsafe()
      stalls.delete(key)
    }
  }
})

/** Reports a problem if an effect takes too long, until the effect ends. */
export const during =
  (key: string, problem: () => Problems.Report) => <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
    Effect.delay(Effect.suspend(() => Problems.report(key, problem())), ticksUntilReport * tickMs).pipe(
      Effect.forkScoped,
      Effect.andThen(effect),
      Effect.scoped,
      Effect.ensuring(Problems.resolve(key))
    )
