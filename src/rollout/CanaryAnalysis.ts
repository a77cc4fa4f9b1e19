/** Whether a version does worse than the one it is to replace, by calls of the same time. PURE.
 *
 * Few calls say little: a difference counts only when chance alone hardly ever makes it (four standard errors of two shares), and
 * nothing is called good before it has answered enough. Errors that both have are no reason to keep the former version. */
import * as Schema from "effect/Schema"

export const Counts = Schema.Struct({ calls: Schema.Finite, errors: Schema.Finite })
export type Counts = typeof Counts.Type

/** What was counted while both served. */
export const Numbers = Schema.Struct({ former: Counts, next: Counts })
export type Numbers = typeof Numbers.Type

export const none: Numbers = { former: { calls: 0, errors: 0 }, next: { calls: 0, errors: 0 } }

const certainty = 4
/** Fewer errors, or a smaller difference of the shares, never stop a version. */
const leastErrors = 3
const leastExcess = 0.01

const rateOf = ({ calls, errors }: Counts): number => calls === 0 ? 0 : errors / calls

const isWorse = ({ former, next }: Numbers): boolean => {
  const excess = rateOf(next) - rateOf(former)
  if (next.errors < leastErrors || excess <= leastExcess) return false
  const together = (former.errors + next.errors) / (former.calls + next.calls)
  const error = Math.sqrt(together * (1 - together) * (1 / Math.max(1, former.calls) + 1 / next.calls))
  return excess > certainty * error
}

/** `open` until the new version has answered `least` calls. */
export const of = (numbers: Numbers, least: number): "worse" | "good" | "open" =>
  isWorse(numbers) ? "worse" : numbers.next.calls >= least ? "good" : "open"
