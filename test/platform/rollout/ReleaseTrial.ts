/** Simulates a rollout with competing controllers, failed writes and random operator commands. Checks D1 to D5 after
 * each event. */
import * as Result from "effect/Result"
import * as Prng from "../../../src/library/swim/Prng.ts"
import type * as CanaryAnalysis from "../../../src/platform/rollout/CanaryAnalysis.ts"
import * as RolloutState from "../../../src/platform/rollout/RolloutState.ts"

export type Step = typeof RolloutState.step

interface Decision {
  readonly action: RolloutState.Action
  readonly before: RolloutState.RolloutState
  readonly observed: RolloutState.Observation
  readonly at: number
  /** The move of the live alias that the controller observed. */
  readonly move: number
}

const former = "a".repeat(64)
const next = "b".repeat(64)
const second = 1000

export interface Outcome {
  readonly violations: ReadonlyArray<string>
  readonly ends: ReadonlyArray<string>
}

class Trial {
  readonly violations: Array<string> = []
  readonly ends: Array<string> = []
  private readonly random: Prng.Prng
  private readonly step: Step
  private now = 1_000_000
  private live = former
  private moves = 0
  private written: RolloutState.RolloutState
  private counts: CanaryAnalysis.Numbers = none
  /** Each controller's pending action. */
  private readonly decided: Array<Decision | undefined> = [undefined, undefined, undefined]
  private faults = true
  private isRolledBack = false
  /** The canary's error rate. */
  private errorRate: number
  private rate: number

  constructor(seed: number, step: Step) {
    this.random = Prng.make(seed)
    this.step = step
    this.errorRate = this.pick([0, 0, 0.01, 0.2, 1])
    this.rate = this.pick([0, 1, 20, 500])
    const shares = this.pick([[1000], [100, 1000, 5000], [9999]])
    const plan: RolloutState.Plan = {
      shares,
      holdMs: this.pick([0, 10, 60]) * second,
      calls: this.pick([1, 100, 1000]),
      byHand: this.chance(0.2),
      deadlineMs: this.pick([60, 600]) * second
    }
    this.written = RolloutState.begin({ from: former, to: next, plan, before: undefined, now: this.now })
  }

  private pick<A>(all: ReadonlyArray<A>): A {
    return all[Prng.below(this.random, all.length)] as A
  }

  private chance(share: number): boolean {
    return Prng.float(this.random) < share
  }

  private violated(id: string, what: string): void {
    this.violations.push(`${id}: ${what}`)
  }

  private traffic(ms: number): void {
    const share = RolloutState.shareOf(this.written) / RolloutState.whole
    const calls = Math.round(this.rate * ms / second)
    const toNext = Math.round(calls * share)
    const { former, next } = this.counts
    this.counts = {
      former: { calls: former.calls + calls - toNext, errors: former.errors },
      next: { calls: next.calls + toNext, errors: next.errors + Math.round(toNext * this.errorRate) }
    }
  }

  /** Checks the preconditions for advancing the canary. */
  private checkGrowth({ at, before, observed }: Decision): void {
    if (observed.numbers.next.calls < before.plan.calls) this.violated("D3", "went on without enough calls")
    if (at - before.since < before.plan.holdMs) this.violated("D3", "went on before its time")
    if (!observed.isApplied) this.violated("D3", "went on before everybody divided the calls")
    if (before.plan.byHand) this.violated("D3", "went on without a person's word")
  }

  private write(after: RolloutState.RolloutState): void {
    const { serial, verdict } = this.written
    if (verdict !== undefined && after.serial === serial && JSON.stringify(verdict) !== JSON.stringify(after.verdict)) {
      this.violated("D2", "a verdict was changed")
    }
    const [had, has] = [RolloutState.shareOf(this.written), RolloutState.shareOf(after)]
    if (has < had && has !== 0) this.violated("D5", `the share fell from ${had} to ${has}`)
    if (after.stage !== this.written.stage) this.counts = none
    if (after.phase === "over" && this.written.phase !== "over") {
      this.ends.push(`${after.verdict?.outcome} ${after.verdict?.reason}`)
    }
    this.written = after
  }

  private decide(driver: number): void {
    const observed: RolloutState.Observation = {
      live: this.live,
      isApplied: !this.faults || this.chance(0.8),
      canReturn: !this.faults || this.chance(0.9),
      numbers: this.counts
    }
    const before = this.written
    const action = this.step(before, observed, this.now)
    this.decided[driver] = { action, before, observed, at: this.now, move: this.moves }
  }

  private act(driver: number): void {
    const decision = this.decided[driver]
    this.decided[driver] = undefined
    if (decision === undefined || (this.faults && this.chance(0.2))) return
    const { action, before, move, observed } = decision
    if (action._tag === "Serve" && move === this.moves) {
      if (action.version === next && this.written.verdict?.outcome !== "promoted") {
        this.violated("D2", "the new version got all calls before that was written")
      }
      this.live = action.version
      this.moves++
    }
    const isCurrent = before.revision === this.written.revision && before.serial === this.written.serial
    if (action._tag !== "Write" || !isCurrent) return
    const { phase, stage, verdict } = action.release
    if (stage > before.stage || verdict?.reason === "judged" && phase === "promoting") this.checkGrowth(decision)
    if (phase === "returning" && !observed.canReturn) {
      this.violated("D4", "calls go back to a version that cannot serve")
    }
    this.write(action.release)
  }

  private person(): void {
    const command = this.pick<RolloutState.Command>([
      { _tag: "promote" },
      { _tag: "promote", share: 3000 },
      { _tag: "pause" },
      { _tag: "resume" },
      { _tag: "abort" }
    ])
    const told = RolloutState.applyCommand(this.written, command, this.now, this.counts)
    if (Result.isSuccess(told)) this.write(told.success)
  }

  /** Mirrors `Rollback`: ends the rollout and invalidates any pending promotion. */
  private rollback(): void {
    if (RolloutState.isOver(this.written)) return
    this.write(RolloutState.end(this.written, this.now, this.counts))
    this.live = former
    this.moves++
    this.isRolledBack = true
  }

  private event(): void {
    const ms = this.pick([10, 100, 1000, 10_000])
    this.traffic(ms)
    this.now += ms
    const driver = Prng.below(this.random, this.decided.length)
    if (this.decided[driver] === undefined) this.decide(driver)
    else if (this.faults && this.chance(0.1)) this.decided[driver] = undefined
    else this.act(driver)
    if (!this.faults) return
    if (this.chance(0.01)) this.person()
    if (this.chance(0.002)) this.rollback()
    if (this.chance(0.01)) this.rate = this.pick([0, 1, 20, 500])
    if (this.chance(0.01)) this.errorRate = this.pick([0, 0.01, 0.2, 1])
  }

  run(): void {
    for (let i = 0; i < 400; i++) this.event()
    this.faults = false
    const end = Math.max(this.now, this.written.until) + 60 * second
    while (this.now < end) this.event()
    const { paused, phase, verdict } = this.written
    if (phase !== "over" && !(phase === "paused" && paused !== "by-hand")) {
      this.violated("D1", `${phase} ${paused ?? ""} behind its deadline`)
    }
    const serving = this.isRolledBack || verdict?.outcome !== "promoted" ? former : next
    if (this.live !== serving) this.violated("D2", `${verdict?.outcome}, but the other version is live`)
  }
}

const none: CanaryAnalysis.Numbers = { former: { calls: 0, errors: 0 }, next: { calls: 0, errors: 0 } }

export const run = (seed: number, step: Step = RolloutState.step): Outcome => {
  const trial = new Trial(seed, step)
  trial.run()
  return trial
}
