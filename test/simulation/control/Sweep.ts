/** Runs `ControlTrial` over a range of seeds and summarizes the results. */
import * as ControlTrial from "./ControlTrial.ts"
import type { Mutant } from "./Doors.ts"

export interface Options {
  readonly from: number
  readonly seeds: number
  readonly mutant?: Mutant | undefined
  readonly machines?: ControlTrial.Options["machines"]
  /** Stops at the first matching violation. */
  readonly until?: RegExp | undefined
}

export interface Summary {
  readonly seeds: number
  readonly failures: ReadonlyArray<{ readonly seed: number; readonly violations: ReadonlyArray<string> }>
  readonly virtualMs: number
  readonly acknowledged: number
  readonly reigns: number
  readonly handovers: number
  /** The longest recovery time, in virtual milliseconds. */
  readonly healedAfter: number
}

export const empty: Summary = {
  seeds: 0,
  failures: [],
  virtualMs: 0,
  acknowledged: 0,
  reigns: 0,
  handovers: 0,
  healedAfter: 0
}

export const join = (a: Summary, b: Summary): Summary => ({
  seeds: a.seeds + b.seeds,
  failures: [...a.failures, ...b.failures],
  virtualMs: a.virtualMs + b.virtualMs,
  acknowledged: a.acknowledged + b.acknowledged,
  reigns: a.reigns + b.reigns,
  handovers: a.handovers + b.handovers,
  healedAfter: Math.max(a.healedAfter, b.healedAfter)
})

export const run = ({ from, machines, mutant, seeds, until }: Options): Summary => {
  let summary = empty
  for (let seed = from; seed < from + seeds; seed++) {
    const { acknowledged, counts, healedAfter, lasted, violations } = ControlTrial.run({ seed, mutant, machines })
    summary = join(summary, {
      seeds: 1,
      failures: violations.length === 0 ? [] : [{ seed, violations }],
      virtualMs: lasted,
      acknowledged,
      reigns: counts.reigns,
      handovers: counts.handovers,
      healedAfter
    })
    if (until !== undefined && violations.some((violation) => until.test(violation))) break
  }
  return summary
}

/** The command that reproduces a seed. */
export const again = (seed: number): string => `npm run sim -- sweep --only control --from ${seed} --trace`
