/** Upgrade metrics. */
import * as Metric from "effect/Metric"

export const steps = Metric.counter("shoal_release_steps_total", {
  description: "Upgrade steps recorded by this node",
  incremental: true
})

export const failures = Metric.counter("shoal_release_failures_total", {
  description: "Aborted upgrades recorded by this node",
  incremental: true
})
