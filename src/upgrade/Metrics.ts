/** What releases of the platform count. Handles only. */
import * as Metric from "effect/Metric"

export const steps = Metric.counter("shoal_release_steps_total", {
  description: "Steps of releases of Shoal that this node has written down",
  incremental: true
})

export const failures = Metric.counter("shoal_release_failures_total", {
  description: "Releases of Shoal that this node has given up as master",
  incremental: true
})
