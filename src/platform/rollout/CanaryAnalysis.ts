/** Compares the error rates of a canary and its baseline over the same period. PURE.
 *
 * The canary fails only if its error rate exceeds the baseline's by more than four standard errors (a
 * two-proportion z-test). A problem that affects both versions equally therefore does not fail the canary. */
import * as Schema from "effect/Schema"

export const Counts = Schema.Struct({ calls: Schema.Finite, errors: Schema.Finite })
export type Counts = typeof Counts.Type

/** Counts for the baseline (`former`) and the canary (`next`). */
export const Numbers = Schema.Struct({ former: Counts, next: Counts })
export type Numbers = typeof Numbers.Type

export const none: Numbers = { former: { calls: 0, errors: 0 }, next: { calls: 0, errors: 0 } }

const zThreshold = 4
/** To fail, a canary must have at least `minErrors` errors, and its error rate must exceed the baseline's by more
 * than `minRateIncrease`. */
const minErrors = 3
const minRateIncrease = 0.01

const rateOf = ({ calls, errors }: Counts): number => calls === 0 ? 0 : errors / calls

const isWorse = ({ former, next }: Numbers): boolean => {
  const excess = rateOf(next) - rateOf(former)
  if (next.errors < minErrors || excess <= minRateIncrease) return false
  const pooledRate = (former.errors + next.errors) / (former.calls + next.calls)
  const error = Math.sqrt(pooledRate * (1 - pooledRate) * (1 / Math.max(1, former.calls) + 1 / next.calls))
  return excess > zThreshold * error
}

/** Returns `worse` if the canary has a significantly higher error rate. Otherwise, returns `good` if the canary has
 * handled at least `minCalls` calls, or `open` if more calls are needed. */
export const evaluate = (numbers: Numbers, minCalls: number): "worse" | "good" | "open" =>
  isWorse(numbers) ? "worse" : numbers.next.calls >= minCalls ? "good" : "open"
