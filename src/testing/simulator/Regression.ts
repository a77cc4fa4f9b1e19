/** The format of a regression file: a minimized plan and the invariant violation that it caused. PURE. */
import * as Schema from "effect/Schema"
import type { Violation } from "./Invariants.ts"
import * as Plan from "./Plan.ts"

export const Regression = Schema.Struct({
  /** The violated invariant, such as "M4". */
  invariant: Schema.String,
  /** A description of the violation. */
  what: Schema.String,
  plan: Plan.Plan
})
export type Regression = typeof Regression.Type

export const make = (plan: Plan.Plan, violation: Violation): Regression => ({
  invariant: violation.invariant,
  what: violation.what,
  plan
})

/** `<seed>-<slug>.json` */
export const fileName = ({ invariant, plan }: Regression): string => {
  const slug = `${invariant}-${plan.name}`.toLowerCase().replace(/[^a-z0-9]+/g, "-").replace(/^-|-$/g, "")
  return `${plan.seed}-${slug}.json`
}
