/** Converts rollout state to its API form, with percentages and ISO 8601 times. PURE. */
import * as DateTime from "effect/DateTime"
import * as Option from "effect/Option"
import type * as CanaryAnalysis from "../rollout/CanaryAnalysis.ts"
import * as RolloutState from "../rollout/RolloutState.ts"
import type * as Schemas from "./Schemas.ts"

export const perPercent = RolloutState.whole / 100

export const iso = (millis: number): string =>
  Option.match(DateTime.make(millis), { onNone: () => "", onSome: DateTime.formatIso })

const countsOf = ({ former, next }: CanaryAnalysis.Numbers) => ({ former: { ...former }, next: { ...next } })

export const toStepwise = (release: RolloutState.RolloutState, numbers: CanaryAnalysis.Numbers): Schemas.Stepwise => {
  const { from, paused, phase, plan, since, startedAt, to, until, verdict } = release
  return {
    from,
    to,
    phase,
    paused: paused ?? null,
    share: RolloutState.shareOf(release) / perPercent,
    shares: plan.shares.map((share) => share / perPercent),
    holdMs: plan.holdMs,
    calls: plan.calls,
    startedAt: iso(startedAt),
    since: iso(since),
    deadline: iso(until),
    numbers: countsOf(numbers),
    verdict: verdict === undefined
      ? null
      : { outcome: verdict.outcome, reason: verdict.reason, at: iso(verdict.at), numbers: countsOf(verdict.numbers) }
  }
}
