/** The parts of the control loop that rollouts and upgrades share. */
import * as Effect from "effect/Effect"
import type { Stats } from "../telemetry/stats/CallStats.ts"
import type * as CanaryAnalysis from "./CanaryAnalysis.ts"
import * as RolloutRecord from "./RolloutRecord.ts"
import type { RolloutState } from "./RolloutState.ts"

/** Maximum steps per pass. Any remaining work waits for the next pass. */
const maxSteps = 8

/** Repeats `step` while it reports progress, up to `maxSteps` times. */
export const run = Effect.fnUntraced(function*<E>(step: Effect.Effect<boolean, E>): Effect.fn.Return<void, E> {
  for (let steps = 0; steps < maxSteps; steps++) if (!(yield* step)) return
})

/** Reads the call and error counts of the baseline and the canary for the current stage. */
export const numbersOf = (stats: Stats["Service"], rollout: RolloutState): Effect.Effect<CanaryAnalysis.Numbers> => {
  const [baseline, canary] = RolloutRecord.countsOf(RolloutRecord.stageOf(rollout))
  return Effect.map(stats.of([baseline, canary]), (sums) => {
    const countsOf = (name: string) => ({ calls: sums.get(name)?.total ?? 0, errors: sums.get(name)?.errors ?? 0 })
    return { former: countsOf(baseline), next: countsOf(canary) }
  })
}
