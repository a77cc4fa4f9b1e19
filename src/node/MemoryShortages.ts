/** Reports that this node lacks memory for its functions, until five minutes have passed without another sign of it. */
import * as Effect from "effect/Effect"
import * as FiberMap from "effect/FiberMap"
import type * as Scope from "effect/Scope"
import * as Problems from "../library/cluster/Problems.ts"
import type { Shortage } from "../platform/functions/protocol/Executor.ts"

const lastsMs = 300_000

export type Recorder = (shortage: Shortage) => Effect.Effect<unknown>

export const make: Effect.Effect<Recorder, never, Scope.Scope> = Effect.map(
  FiberMap.make<string>(),
  (timers) => ({ isKill, message }) => {
    const key = isKill ? "memory/killed" : "memory/refused"
    const report = Problems.report(key, {
      check: "memory",
      message,
      remedy: `Add memory or a node${isKill ? ", or lower the --memory limit of a function that keeps growing" : ""}.`,
      isWarning: !isKill,
      logAs: isKill
        ? ["a function was killed because the node ran out of memory"]
        : ["not enough memory to start a function"]
    })
    return Effect.andThen(report, FiberMap.run(timers, key, Effect.delay(Problems.resolve(key), lastsMs)))
  }
)
