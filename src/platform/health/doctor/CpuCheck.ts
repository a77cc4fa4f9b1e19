/** Reports a shortage of CPU as a problem of the node, whichever functions it slows down. */
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as Problems from "../../../library/actor/Problems.ts"

export const shortage = Metric.gauge("shoal_cpu_shortage", {
  description: "While this node is short of CPU, the share of time that its work waits for a core; otherwise 0"
})

const describe = (share: number): Problems.Problem => ({
  check: "cpu",
  subject: "cpu",
  message: `the node is short of CPU: its work waits for a core ${Math.floor(100 * share)}% of the time`,
  remedy: "Add cores or a node, raise the node's CPU limit, or move other busy programs off its machine. " +
    "Until then, starts, calls and planned changes take longer.",
  isWarning: true
})

/** `share` is the node's `cpuShortage`. */
export const report = (share: number | undefined): Effect.Effect<void> =>
  Effect.andThen(
    Metric.update(shortage, share ?? 0),
    Problems.replace("cpu", share === undefined ? [] : [describe(share)], { isListed: true })
  )
