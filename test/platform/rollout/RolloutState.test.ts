import { assert, describe, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as CanaryAnalysis from "../../../src/platform/rollout/CanaryAnalysis.ts"
import * as RolloutState from "../../../src/platform/rollout/RolloutState.ts"
import * as ReleaseTrial from "./ReleaseTrial.ts"

const seeds = Array.from({ length: 2000 }, (_, i) => i + 1)

describe("a rollout under faults", () => {
  it("maintains D1 to D5 despite lost writes, delays and operator commands", () => {
    const ends = new Map<string, number>()
    for (const seed of seeds) {
      const { ends: found, violations } = ReleaseTrial.run(seed)
      assert.deepStrictEqual(violations, [], `seed ${seed}`)
      for (const end of found) ends.set(end, (ends.get(end) ?? 0) + 1)
    }
    // Every outcome must be covered.
    for (
      const end of ["promoted judged", "promoted by-hand", "returned errors", "returned deadline", "returned by-hand"]
    ) {
      assert.isAbove(ends.get(end) ?? 0, 10, end)
    }
  })
})

const write = (
  release: RolloutState.RolloutState,
  change: Partial<RolloutState.RolloutState>
): RolloutState.Action => ({
  _tag: "Write",
  release: { ...release, ...change, revision: release.revision + 1 }
})
const many: CanaryAnalysis.Numbers = { former: { calls: 1e6, errors: 0 }, next: { calls: 1e6, errors: 0 } }

/** Each mutant omits one rule and names the invariant that should catch it. */
const mutants: Readonly<Record<string, readonly [by: RegExp, step: ReleaseTrial.Step]>> = {
  "has no deadline": [/^D1/, (release, observed, now) => {
    const action = RolloutState.step({ ...release, until: Infinity }, observed, now)
    return action._tag === "Write" ? write(action.release, { until: release.until }) : action
  }],
  "counts the deadline of a pause only while calls come": [
    /^D1/,
    (release, observed, now) =>
      release.phase === "paused" ? { _tag: "Wait" } : RolloutState.step(release, observed, now)
  ],
  "acts before it writes": [/^D2/, (release, observed, now) => {
    const action = RolloutState.step(release, observed, now)
    return action._tag === "Write" && action.release.phase === "promoting"
      ? { _tag: "Serve", version: release.to }
      : action
  }],
  "changes a verdict": [
    /^D2/,
    (release, observed, now) =>
      release.phase === "promoting" && observed.numbers.next.errors > 0 && release.verdict !== undefined
        ? write(release, { phase: "returning", verdict: { ...release.verdict, outcome: "returned", reason: "errors" } })
        : RolloutState.step(release, observed, now)
  ],
  "takes no traffic for success": [
    /^D3: .* calls$/,
    (release, observed, now) =>
      RolloutState.step(release, observed.numbers.next.calls === 0 ? { ...observed, numbers: many } : observed, now)
  ],
  "does not hold a share": [
    /^D3: .* time$/,
    (release, observed, now) => RolloutState.step({ ...release, since: 0 }, observed, now)
  ],
  "does not wait for those who divide the calls": [
    /^D3: .* divided/,
    (release, observed, now) => RolloutState.step(release, { ...observed, isApplied: true }, now)
  ],
  "waits for nobody's word": [
    /^D3: .* word$/,
    (release, observed, now) =>
      RolloutState.step({ ...release, plan: { ...release.plan, byHand: false } }, observed, now)
  ],
  "returns to a version that cannot serve": [
    /^D4/,
    (release, observed, now) => RolloutState.step(release, { ...observed, canReturn: true }, now)
  ],
  "takes one share back": [
    /^D5/,
    (release, observed, now) =>
      release.phase === "growing" && release.stage > 0 && CanaryAnalysis.evaluate(observed.numbers, 1) === "worse"
        ? write(release, { stage: release.stage - 1 })
        : RolloutState.step(release, observed, now)
  ]
}

describe("the rollout invariant checks", () => {
  for (const [name, [by, step]] of Object.entries(mutants)) {
    it(`catch a mutant that ${name}`, () => {
      assert.isTrue(
        seeds.some((seed) => ReleaseTrial.run(seed, step).violations.some((violation) => by.test(violation)))
      )
    })
  }
})

const plan: RolloutState.Plan = { shares: [1000, 5000], holdMs: 1000, calls: 100, byHand: false, deadlineMs: 60_000 }
const begun = (change: Partial<RolloutState.Plan> = {}) =>
  RolloutState.begin({ from: "a", to: "b", plan: { ...plan, ...change }, before: undefined, now: 0 })
const observed = (
  next: CanaryAnalysis.Counts,
  former: CanaryAnalysis.Counts = { calls: 1000, errors: 0 }
): RolloutState.Observation => ({
  live: "a",
  isApplied: true,
  canReturn: true,
  numbers: { former, next }
})
const written = (action: RolloutState.Action): RolloutState.RolloutState => {
  assert.strictEqual(action._tag, "Write")
  return (action as Extract<RolloutState.Action, { readonly _tag: "Write" }>).release
}

describe("a rollout", () => {
  it("advances through each stage and records the counts that led to promotion", () => {
    const good = observed({ calls: 100, errors: 0 })
    assert.deepStrictEqual(RolloutState.step(begun(), good, 999), { _tag: "Wait" })
    const half = written(RolloutState.step(begun(), good, 1000))
    assert.deepStrictEqual([RolloutState.shareOf(half), half.since], [5000, 1000])
    const promoting = written(RolloutState.step(half, good, 2000))
    assert.deepStrictEqual(promoting.verdict, {
      outcome: "promoted",
      reason: "judged",
      at: 2000,
      numbers: good.numbers
    })
    assert.deepStrictEqual(RolloutState.step(promoting, good, 2001), { _tag: "Serve", version: "b" })
    assert.strictEqual(written(RolloutState.step(promoting, { ...good, live: "b" }, 2002)).phase, "over")
  })

  it("rolls back immediately at a 20% error rate, even on few calls", () => {
    const returning = written(RolloutState.step(begun(), observed({ calls: 30, errors: 6 }), 10))
    assert.deepInclude(returning.verdict ?? {}, { outcome: "returned", reason: "errors" })
    assert.strictEqual(RolloutState.shareOf(returning), 0)
  })

  it("pauses at the deadline without traffic, and otherwise rolls back", () => {
    const paused = written(RolloutState.step(begun(), observed({ calls: 0, errors: 0 }), 60_000))
    assert.deepInclude(paused, { phase: "paused", paused: "no-traffic" })
    assert.strictEqual(RolloutState.shareOf(paused), 1000)
    const late = { ...observed({ calls: 500, errors: 0 }), isApplied: false }
    assert.strictEqual(written(RolloutState.step(begun(), late, 60_000)).verdict?.reason, "deadline")
    const again = Result.getOrThrow(RolloutState.applyCommand(paused, { _tag: "resume" }, 70_000, late.numbers))
    assert.deepStrictEqual([again.phase, again.until], ["growing", 130_000])
  })

  it("ends when a third version becomes live", () => {
    const over = written(RolloutState.step(begun(), { ...observed({ calls: 9, errors: 0 }), live: "c" }, 10))
    assert.deepInclude(over.verdict ?? {}, { outcome: "superseded" })
    assert.strictEqual(over.phase, "over")
  })

  it("merges in any order, with promotion taking precedence", () => {
    const first = begun()
    const tell = (release: RolloutState.RolloutState, command: RolloutState.Command, at: number) =>
      Result.getOrThrow(RolloutState.applyCommand(release, command, at, observed({ calls: 1, errors: 0 }).numbers))
    const promoted = tell(first, { _tag: "promote", share: 10_000 }, 5)
    const aborted = tell(tell(tell(first, { _tag: "pause" }, 6), { _tag: "resume" }, 7), { _tag: "abort" }, 8)
    const later = RolloutState.begin({ from: "a", to: "c", plan, before: first, now: 9 })
    const all = [first, promoted, aborted, later]
    for (const a of all) {
      for (const b of all) {
        assert.deepStrictEqual(RolloutState.merge(a, b), RolloutState.merge(b, a))
        for (const c of all) {
          assert.deepStrictEqual(
            RolloutState.merge(RolloutState.merge(a, b), c),
            RolloutState.merge(a, RolloutState.merge(b, c))
          )
        }
      }
    }
    assert.deepStrictEqual(RolloutState.merge(promoted, aborted), promoted)
    assert.deepStrictEqual(RolloutState.merge(promoted, later), later)
  })
})

describe("canary analysis", () => {
  it("requires a significant difference and enough calls", () => {
    const of = (next: readonly [number, number], former: readonly [number, number]) =>
      CanaryAnalysis.evaluate({
        next: { calls: next[0], errors: next[1] },
        former: { calls: former[0], errors: former[1] }
      }, 100)
    assert.strictEqual(of([0, 0], [0, 0]), "open")
    assert.strictEqual(of([99, 0], [1000, 0]), "open")
    assert.strictEqual(of([100, 0], [1000, 0]), "good")
    assert.strictEqual(of([100, 20], [900, 0]), "worse")
    assert.strictEqual(of([20, 20], [0, 0]), "worse")
    // Both versions fail equally, so the canary is not to blame.
    assert.strictEqual(of([100, 100], [900, 900]), "good")
    assert.strictEqual(of([100, 8], [900, 45]), "good")
    assert.strictEqual(of([100, 2], [900, 0]), "good")
  })
})
