/** The canary state machine shared by function rollouts and cluster upgrades. PURE.
 *
 * `step` chooses the next action based only on the stored state, an observation and the current time. Nothing else is
 * kept in memory, so any node can resume a rollout after a crash.
 *
 * Invariants: D1 (the growing phase ends by the deadline), D2 (a verdict is written once, before it is acted on),
 * D3 (promotion requires enough healthy calls or an operator's command), D4 (traffic only returns to a baseline
 * that can serve), D5 (the canary's share only increases or drops to zero). */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as CanaryAnalysis from "./CanaryAnalysis.ts"

/** All traffic, in basis points. */
export const whole = 10_000
export const maxShares = 20

const Share = Schema.Finite.check(
  Schema.makeFilter((share: number) =>
    Number.isInteger(share) && share > 0 && share < whole ? undefined : "expected more than 0% and less than 100%"
  )
)

const Millis = Schema.Finite.check(
  Schema.makeFilter((ms: number) =>
    Number.isSafeInteger(ms) && ms >= 0 && ms <= 31 * 86_400_000
      ? undefined
      : "expected a duration of at most 31 days, in milliseconds"
  )
)

export const Plan = Schema.Struct({
  /** The canary's traffic share at each stage before promotion, in basis points. */
  shares: Schema.Array(Share).check(
    Schema.makeFilter((shares: ReadonlyArray<number>) =>
      shares.length > 0 && shares.length <= maxShares &&
        shares.every((share, i) => i === 0 || share > (shares[i - 1] ?? 0))
        ? undefined
        : `expected 1 to ${maxShares} traffic shares in increasing order`
    )
  ),
  /** Minimum duration of each stage. */
  holdMs: Millis,
  /** The minimum number of calls that the canary must handle in each stage. If this is 0, a stage can pass without
   * traffic. */
  calls: Schema.Finite.check(
    Schema.makeFilter((calls: number) =>
      Number.isSafeInteger(calls) && calls >= 0 ? undefined : "expected the call count to be a non-negative integer"
    )
  ),
  /** Whether each stage waits for manual promotion. */
  byHand: Schema.Boolean,
  /** Time limit for the whole rollout. */
  deadlineMs: Millis
})
export type Plan = typeof Plan.Type

export const reasons = ["judged", "by-hand", "errors", "deadline", "superseded"] as const

export const Verdict = Schema.Struct({
  outcome: Schema.Literals(["promoted", "returned", "superseded"]),
  reason: Schema.Literals(reasons),
  /** Unix time of the decision, in milliseconds. */
  at: Schema.Finite,
  numbers: CanaryAnalysis.Numbers
})
export type Verdict = typeof Verdict.Type

export const pauses = ["by-hand", "no-traffic", "cannot-roll-back"] as const

/** The persisted state of a rollout. */
export const RolloutState = Schema.Struct({
  from: Schema.String,
  to: Schema.String,
  plan: Plan,
  /** Increases with each new rollout. When two states are merged, the state with the higher serial number wins. */
  serial: Schema.Finite,
  /** Increases with each write to this rollout. */
  revision: Schema.Finite,
  startedAt: Schema.Finite,
  /** The deadline, as Unix time in milliseconds. */
  until: Schema.Finite,
  /** The current index into `plan.shares`. `since` is when this stage began. */
  stage: Schema.Finite,
  since: Schema.Finite,
  phase: Schema.Literals(["growing", "paused", "promoting", "returning", "over"]),
  paused: Schema.optionalKey(Schema.Literals(pauses)),
  verdict: Schema.optionalKey(Verdict)
})
export type RolloutState = typeof RolloutState.Type

export interface Observation {
  /** The version that receives all traffic outside the canary's share. */
  readonly live: string | undefined
  /** Whether the baseline was redeployed after the rollout began. */
  readonly isOverruled?: boolean
  /** Whether every gateway has applied the current traffic split. */
  readonly isApplied: boolean
  /** Whether the baseline can currently serve calls. A rollback is only possible if it can. */
  readonly canReturn: boolean
  /** Call counts for the current stage. */
  readonly numbers: CanaryAnalysis.Numbers
}

export type Action =
  | { readonly _tag: "Wait" }
  /** Persist the new state. */
  | { readonly _tag: "Write"; readonly release: RolloutState }
  /** Make this version live. */
  | { readonly _tag: "Serve"; readonly version: string }

export const begin = (options: {
  readonly from: string
  readonly to: string
  readonly plan: Plan
  readonly before: RolloutState | undefined
  readonly now: number
}): RolloutState => {
  const { before, from, now, plan, to } = options
  return {
    from,
    to,
    plan,
    serial: (before?.serial ?? 0) + 1,
    revision: 0,
    startedAt: now,
    until: now + plan.deadlineMs,
    stage: 0,
    since: now,
    phase: "growing"
  }
}

export const isOver = ({ phase }: RolloutState): boolean => phase === "over"

/** Returns the share of traffic that the rollout diverts to the canary, in basis points. */
export const shareOf = ({ phase, plan, stage }: RolloutState): number =>
  phase === "returning" || phase === "over" ? 0 : plan.shares[stage] ?? 0

const wait: Action = { _tag: "Wait" }

/** Applies a change and increments the revision. Clears `paused` unless the change sets it. */
const update = (release: RolloutState, change: Partial<RolloutState>): RolloutState => {
  const { paused: _, ...rest } = release
  return { ...rest, ...change, revision: release.revision + 1 }
}

const write = (release: RolloutState, change: Partial<RolloutState>): Action => ({
  _tag: "Write",
  release: update(release, change)
})

const decide = (
  phase: "promoting" | "returning" | "over",
  verdict: Verdict
): Pick<RolloutState, "phase" | "verdict"> => ({ phase, verdict })

/** Advances to the next stage, or promotes the canary after the last stage. */
const advance = (release: RolloutState, verdict: Verdict): Partial<RolloutState> =>
  release.stage + 1 < release.plan.shares.length
    ? { phase: "growing", stage: release.stage + 1, since: verdict.at }
    : decide("promoting", verdict)

/** Rolls back, or pauses if the baseline cannot serve. */
export const rollBack = (
  release: RolloutState,
  reason: "errors" | "deadline",
  { canReturn, numbers }: Observation,
  at: number
): Action =>
  canReturn
    ? write(release, decide("returning", { outcome: "returned", reason, at, numbers }))
    : write(release, { phase: "paused", paused: "cannot-roll-back" })

/** Makes the chosen version live. The rollout then ends when the gateways confirm the change or the deadline passes. */
const applyVerdict = (
  release: RolloutState,
  version: string,
  { isApplied, live }: Observation,
  now: number
): Action => {
  if (live !== version) return { _tag: "Serve", version }
  return isApplied || now >= release.until ? write(release, { phase: "over" }) : wait
}

export const step = (release: RolloutState, observed: Observation, now: number): Action => {
  const { from, paused, phase, plan, since, to, until } = release
  const { isApplied, live, numbers } = observed
  if (phase === "over") return wait
  if ((live !== from && live !== to) || (observed.isOverruled === true && phase !== "returning")) {
    const { verdict = { outcome: "superseded", reason: "superseded", at: now, numbers } } = release
    return write(release, decide("over", verdict))
  }
  if (phase === "promoting") return applyVerdict(release, to, observed, now)
  if (phase === "returning") return applyVerdict(release, from, observed, now)
  // The canary was made live by something other than this rollout, such as an ordinary deploy.
  if (live === to) return write(release, decide("over", { outcome: "promoted", reason: "by-hand", at: now, numbers }))
  if (phase === "paused" && paused !== "by-hand") return wait
  const analysis = CanaryAnalysis.evaluate(numbers, plan.calls)
  if (phase === "growing" && analysis === "worse") return rollBack(release, "errors", observed, now)
  if (now >= until) {
    return analysis === "open"
      ? write(release, { phase: "paused", paused: "no-traffic" })
      : rollBack(release, "deadline", observed, now)
  }
  const isDue = phase === "growing" && !plan.byHand && now - since >= plan.holdMs
  if (!isDue || !isApplied || analysis !== "good") return wait
  return write(release, advance(release, { outcome: "promoted", reason: "judged", at: now, numbers }))
}

/** An operator's command. */
export type Command =
  /** Advances to `share`, or to the next stage by default. */
  | { readonly _tag: "promote"; readonly share?: number | undefined }
  | { readonly _tag: "pause" }
  | { readonly _tag: "resume" }
  | { readonly _tag: "abort" }

const toShare = (release: RolloutState, share: number, now: number): Result.Result<Partial<RolloutState>, string> => {
  const { plan, stage } = release
  const present = shareOf(release)
  if (share <= present) {
    return Result.fail(
      `the canary already receives ${present / 100}% of calls: choose a higher share, or abort the rollout`
    )
  }
  const shares = [
    ...plan.shares.slice(0, stage + 1),
    share,
    ...plan.shares.slice(stage + 1).filter((one) => one > share)
  ]
  return shares.length > maxShares
    ? Result.fail(`a rollout can have at most ${maxShares} steps`)
    : Result.succeed({ phase: "growing", plan: { ...plan, shares }, stage: stage + 1, since: now })
}

const changeFor = (
  release: RolloutState,
  command: Command,
  now: number,
  numbers: CanaryAnalysis.Numbers
): Result.Result<Partial<RolloutState>, string> => {
  const { phase, plan, until } = release
  // If a paused rollout is resumed or advanced after its deadline, it gets a new deadline.
  const more = phase === "paused" && now >= until ? { until: now + plan.deadlineMs } : {}
  switch (command._tag) {
    case "abort":
      return Result.succeed(decide("returning", { outcome: "returned", reason: "by-hand", at: now, numbers }))
    case "pause":
      return Result.succeed({ phase: "paused", paused: "by-hand" })
    case "resume":
      return phase === "paused"
        ? Result.succeed({ phase: "growing", since: now, ...more })
        : Result.fail("cannot resume because the rollout is not paused")
    case "promote": {
      const verdict: Verdict = { outcome: "promoted", reason: "by-hand", at: now, numbers }
      const { share } = command
      if (share === undefined) return Result.succeed({ ...advance(release, verdict), ...more })
      if (share >= whole) return Result.succeed(decide("promoting", verdict))
      return Result.map(toShare(release, share, now), (change) => ({ ...change, ...more }))
    }
  }
}

/** Applies an operator's command, or returns the reason for rejecting it. */
export const applyCommand = (
  release: RolloutState,
  command: Command,
  now: number,
  numbers: CanaryAnalysis.Numbers
): Result.Result<RolloutState, string> => {
  const { phase, verdict } = release
  if (phase !== "growing" && phase !== "paused") {
    return Result.fail(`the rollout's outcome is already decided: ${verdict?.outcome ?? phase}`)
  }
  return Result.map(changeFor(release, command, now, numbers), (change) => update(release, change))
}

/** Ends a rollout immediately, keeping its verdict if it has one. */
export const end = (release: RolloutState, now: number, numbers: CanaryAnalysis.Numbers): RolloutState => {
  const { verdict = { outcome: "returned", reason: "by-hand", at: now, numbers } } = release
  return update(release, decide("over", verdict))
}

/** Ranks states for merging. A state with a verdict ranks above an undecided state, and a promotion ranks above
 * other verdicts. */
const progress = ({ phase, verdict }: RolloutState): number => {
  const rank = verdict === undefined ? 0 : verdict.outcome === "returned" ? 1 : verdict.outcome === "superseded" ? 2 : 3
  return rank * 2 + (phase === "over" ? 1 : 0)
}

const order = (a: RolloutState, b: RolloutState): number =>
  a.serial - b.serial || a.startedAt - b.startedAt || (a.to < b.to ? -1 : a.to > b.to ? 1 : 0) ||
  progress(a) - progress(b) || a.revision - b.revision || a.since - b.since

/** Deterministically picks one of two states that have diverged, for example during a partition. */
export const merge = (a: RolloutState, b: RolloutState): RolloutState => {
  const which = order(a, b)
  if (which !== 0) return which > 0 ? a : b
  return JSON.stringify(a) >= JSON.stringify(b) ? a : b
}
