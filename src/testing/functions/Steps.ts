/** Counts the functions' writes and enqueues, and fails those that the test has chosen. */
import type { FailedStep, StepFault, StoreFault } from "./Records.ts"

export class Steps {
  #plan: { readonly first: number; readonly fault: StepFault; count: number } | undefined

  fail(step: number, fault: StepFault): FailedStep {
    if (!Number.isInteger(step) || step < 1) throw new RangeError("the step must be a whole number, starting at 1")

    const plan = { first: step, fault, count: 0 }
    this.#plan = plan
    return {
      get isReached() {
        return plan.count >= step
      }
    }
  }

  restore(): void {
    this.#plan = undefined
  }

  /** Counts a step, and says how it fails, if it does. */
  take(): StoreFault | undefined {
    const plan = this.#plan
    if (plan === undefined) return undefined

    plan.count++
    if (plan.count === plan.first) return { applied: plan.fault.applied }
    return plan.count > plan.first && plan.fault.once !== true ? {} : undefined
  }
}
