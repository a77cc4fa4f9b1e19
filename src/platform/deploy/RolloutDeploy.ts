/** Converts between the API form of a rollout and the plan that a deploy starts. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as AdminError from "../api/AdminError.ts"
import { badRequest } from "../api/AdminError.ts"
import { perPercent, toStepwise } from "../api/RolloutView.ts"
import type * as Schemas from "../api/Schemas.ts"
import type { RolloutStatus } from "../rollout/RolloutController.ts"
import * as RolloutState from "../rollout/RolloutState.ts"

const defaults = { holdMs: 60_000, calls: 100 }
const deadlineMs = 3_600_000
const manualDeadlineMs = 86_400_000

/** Converts a percentage to basis points. Rounding removes floating-point error: 0.07 * 100 is 7.000000000000001. */
export const fromPercent = (percent: number): number => Math.round(percent * perPercent * 1e6) / 1e6

/** Applies defaults to the requested steps and validates the resulting plan. */
export const makePlan = (steps: Schemas.Steps): Effect.Effect<RolloutState.Plan, AdminError.AdminError> => {
  const { byHand = false, shares, ...given } = steps
  if (given.calls === 0) {
    return Effect.fail(badRequest("a rollout needs at least 1 call per step to evaluate the canary"))
  }
  const defaultDeadlineMs = byHand
    ? manualDeadlineMs
    : Math.max(deadlineMs, 2 * shares.length * (given.holdMs ?? defaults.holdMs))
  const plan = { ...defaults, deadlineMs: defaultDeadlineMs, byHand, ...given, shares: shares.map(fromPercent) }
  return Effect.mapError(
    Schema.decodeEffect(RolloutState.Plan)(plan),
    (error) => badRequest(`rollout: ${AdminError.truncate(error.message)}`)
  )
}

export const toRollout = (name: string, { numbers, release }: RolloutStatus): Schemas.Rollout => ({
  name,
  ...toStepwise(release, numbers),
  byHand: release.plan.byHand
})
