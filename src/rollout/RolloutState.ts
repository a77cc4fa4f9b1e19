/** How one version takes the place of another: by growing shares of the calls, with a way back at every step. PURE.
 *
 * Job: `step` takes what is wanted (the release), what is observed and the time, and gives one action. An action is carried out and
 * observed before the next: whoever carries them out may end at any point, and another one goes on from the release as written.
 * Boundary: knows nothing of functions or nodes. What a version is, how calls are divided and how one is made to serve is the
 * caller's; functions are released so, and a program of the whole cluster can be.
 * Invariants: D1 a release that grows is left by its deadline, by the clock alone; D2 a verdict is written once, before it is acted
 * on; D3 no version gets all calls without enough good answers or a person's word; D4 only a version that can serve gets the calls
 * back; D5 the share of one release never falls but to nothing. */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as CanaryAnalysis from "./CanaryAnalysis.ts"

/** Shares are counted in ten-thousandths. */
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

/** What was asked for. */
export const Plan = Schema.Struct({
  /** the shares that the new version has one after another, before it has all */
  shares: Schema.Array(Share).check(
    Schema.makeFilter((shares: ReadonlyArray<number>) =>
      shares.length > 0 && shares.length <= maxShares &&
        shares.every((share, i) => i === 0 || share > (shares[i - 1] ?? 0))
        ? undefined
        : `expected 1 to ${maxShares} shares in increasing order`
    )
  ),
  /** the least time on each share */
  holdMs: Millis,
  /** the least number of calls that it has to answer on each share; 0: time is enough, unless calls fail */
  calls: Schema.Finite.check(
    Schema.makeFilter((calls: number) =>
      Number.isSafeInteger(calls) && calls >= 0 ? undefined : "expected a number of calls"
    )
  ),
  /** each share waits for a person */
  byHand: Schema.Boolean,
  /** for all of it */
  deadlineMs: Millis
})
export type Plan = typeof Plan.Type

export const reasons = ["judged", "by-hand", "errors", "deadline", "superseded"] as const

export const Verdict = Schema.Struct({
  outcome: Schema.Literals(["promoted", "returned", "superseded"]),
  reason: Schema.Literals(reasons),
  /** when it was decided, milliseconds since the epoch */
  at: Schema.Finite,
  numbers: CanaryAnalysis.Numbers
})
export type Verdict = typeof Verdict.Type

export const pauses = ["by-hand", "no-traffic", "cannot-roll-back"] as const

/** One release as it is written down. */
export const RolloutState = Schema.Struct({
  from: Schema.String,
  to: Schema.String,
  plan: Plan,
  /** increases with each release of one thing; the higher one wins a merge */
  serial: Schema.Finite,
  /** counts the writes of this one */
  revision: Schema.Finite,
  startedAt: Schema.Finite,
  /** the deadline, milliseconds since the epoch */
  until: Schema.Finite,
  /** which of the shares it has, and since when */
  stage: Schema.Finite,
  since: Schema.Finite,
  phase: Schema.Literals(["growing", "paused", "promoting", "returning", "over"]),
  paused: Schema.optionalKey(Schema.Literals(pauses)),
  verdict: Schema.optionalKey(Verdict)
})
export type RolloutState = typeof RolloutState.Type

export interface Observed {
  /** the version that gets the calls which are not divided */
  readonly live: string | undefined
  /** the former version was deployed again after the release began */
  readonly isOverruled?: boolean
  /** everybody who divides calls does so as the release says now */
  readonly isApplied: boolean
  /** the former version can serve at this moment */
  readonly canReturn: boolean
  /** of the present share */
  readonly numbers: CanaryAnalysis.Numbers
}

export type Action =
  | { readonly _tag: "Wait" }
  /** Write this down, durably. */
  | { readonly _tag: "Write"; readonly release: RolloutState }
  /** Make this version serve all calls that are not divided. */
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

/** The part of the calls that the new version has, beside those that it gets because it is live. */
export const shareOf = ({ phase, plan, stage }: RolloutState): number =>
  phase === "returning" || phase === "over" ? 0 : plan.shares[stage] ?? 0

const wait: Action = { _tag: "Wait" }

/** The release with what has changed; `paused` goes with its phase. */
const changed = (release: RolloutState, change: Partial<RolloutState>): RolloutState => {
  const { paused: _, ...rest } = release
  return { ...rest, ...change, revision: release.revision + 1 }
}

const write = (release: RolloutState, change: Partial<RolloutState>): Action => ({
  _tag: "Write",
  release: changed(release, change)
})

const decided = (
  phase: "promoting" | "returning" | "over",
  verdict: Verdict
): Pick<RolloutState, "phase" | "verdict"> => ({ phase, verdict })

/** The next share, or all calls behind the last. */
const onward = (release: RolloutState, verdict: Verdict): Partial<RolloutState> =>
  release.stage + 1 < release.plan.shares.length
    ? { phase: "growing", stage: release.stage + 1, since: verdict.at }
    : decided("promoting", verdict)

/** Back to the former version, or a pause where that one cannot serve: calls are not sent to nobody. */
export const back = (
  release: RolloutState,
  reason: "errors" | "deadline",
  { canReturn, numbers }: Observed,
  at: number
): Action =>
  canReturn
    ? write(release, decided("returning", { outcome: "returned", reason, at, numbers }))
    : write(release, { phase: "paused", paused: "cannot-roll-back" })

/** What was decided is carried out, then written off. */
const carryOut = (release: RolloutState, version: string, { isApplied, live }: Observed, now: number): Action => {
  if (live !== version) return { _tag: "Serve", version }
  return isApplied || now >= release.until ? write(release, { phase: "over" }) : wait
}

/** What to do next. */
export const step = (release: RolloutState, observed: Observed, now: number): Action => {
  const { from, paused, phase, plan, since, to, until } = release
  const { isApplied, live, numbers } = observed
  if (phase === "over") return wait
  if ((live !== from && live !== to) || (observed.isOverruled === true && phase !== "returning")) {
    const { verdict = { outcome: "superseded", reason: "superseded", at: now, numbers } } = release
    return write(release, decided("over", verdict))
  }
  if (phase === "promoting") return carryOut(release, to, observed, now)
  if (phase === "returning") return carryOut(release, from, observed, now)
  // somebody has made it live meanwhile
  if (live === to) return write(release, decided("over", { outcome: "promoted", reason: "by-hand", at: now, numbers }))
  if (phase === "paused" && paused !== "by-hand") return wait
  const judgement = CanaryAnalysis.of(numbers, plan.calls)
  if (phase === "growing" && judgement === "worse") return back(release, "errors", observed, now)
  if (now >= until) {
    return judgement === "open"
      ? write(release, { phase: "paused", paused: "no-traffic" })
      : back(release, "deadline", observed, now)
  }
  const isDue = phase === "growing" && !plan.byHand && now - since >= plan.holdMs
  if (!isDue || !isApplied || judgement !== "good") return wait
  return write(release, onward(release, { outcome: "promoted", reason: "judged", at: now, numbers }))
}

/** What a person may say. */
export type Command =
  /** the next share, a certain one, or all calls */
  | { readonly _tag: "promote"; readonly share?: number | undefined }
  | { readonly _tag: "pause" }
  | { readonly _tag: "resume" }
  | { readonly _tag: "abort" }

const toShare = (release: RolloutState, share: number, now: number): Result.Result<Partial<RolloutState>, string> => {
  const { plan, stage } = release
  const present = shareOf(release)
  if (share <= present) {
    return Result.fail(`the canary already receives ${present / 100}% of calls: choose a higher share, or abort`)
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

const commanded = (
  release: RolloutState,
  command: Command,
  now: number,
  numbers: CanaryAnalysis.Numbers
): Result.Result<Partial<RolloutState>, string> => {
  const { phase, plan, until } = release
  // whoever goes on behind the deadline gets the time once more
  const more = phase === "paused" && now >= until ? { until: now + plan.deadlineMs } : {}
  switch (command._tag) {
    case "abort":
      return Result.succeed(decided("returning", { outcome: "returned", reason: "by-hand", at: now, numbers }))
    case "pause":
      return Result.succeed({ phase: "paused", paused: "by-hand" })
    case "resume":
      return phase === "paused"
        ? Result.succeed({ phase: "growing", since: now, ...more })
        : Result.fail("cannot resume because it is not paused")
    case "promote": {
      const verdict: Verdict = { outcome: "promoted", reason: "by-hand", at: now, numbers }
      const { share } = command
      if (share === undefined) return Result.succeed({ ...onward(release, verdict), ...more })
      if (share >= whole) return Result.succeed(decided("promoting", verdict))
      return Result.map(toShare(release, share, now), (change) => ({ ...change, ...more }))
    }
  }
}

/** The release after a person's word, or why that cannot be. */
export const tell = (
  release: RolloutState,
  command: Command,
  now: number,
  numbers: CanaryAnalysis.Numbers
): Result.Result<RolloutState, string> => {
  const { phase, verdict } = release
  if (phase !== "growing" && phase !== "paused") {
    return Result.fail(`the outcome is already decided: ${verdict?.outcome ?? phase}`)
  }
  return Result.map(commanded(release, command, now, numbers), (change) => changed(release, change))
}

/** The release with nothing left to do, because a person chose another version. What was decided before stays. */
export const end = (release: RolloutState, now: number, numbers: CanaryAnalysis.Numbers): RolloutState => {
  const { verdict = { outcome: "returned", reason: "by-hand", at: now, numbers } } = release
  return changed(release, decided("over", verdict))
}

/** What is further prevails: a verdict over none, and of two the one that gave the new version all calls. */
const progress = ({ phase, verdict }: RolloutState): number => {
  const rank = verdict === undefined ? 0 : verdict.outcome === "returned" ? 1 : verdict.outcome === "superseded" ? 2 : 3
  return rank * 2 + (phase === "over" ? 1 : 0)
}

const order = (a: RolloutState, b: RolloutState): number =>
  a.serial - b.serial || a.startedAt - b.startedAt || (a.to < b.to ? -1 : a.to > b.to ? 1 : 0) ||
  progress(a) - progress(b) || a.revision - b.revision || a.since - b.since

/** What two sides of a partition know of the releases of one thing. */
export const merge = (a: RolloutState, b: RolloutState): RolloutState => {
  const which = order(a, b)
  if (which !== 0) return which > 0 ? a : b
  return JSON.stringify(a) >= JSON.stringify(b) ? a : b
}
