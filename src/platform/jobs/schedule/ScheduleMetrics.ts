/** Schedule metrics. Only the master updates them, so sum them over all nodes. */
import * as Metric from "effect/Metric"

export const runs = Metric.counter("shoal_schedule_runs_total", {
  description: "Scheduled runs that this node enqueued while it was the master",
  incremental: true
})

/** Labeled by `reason`: `missed`, `overlap` or `removed`. */
export const skipped = Metric.counter("shoal_schedule_skipped_total", {
  description: "Scheduled runs that this node skipped while it was the master",
  incremental: true
})

export const errors = Metric.counter("shoal_schedule_errors_total", {
  description: "Failed attempts to record or enqueue a scheduled run; each one is retried",
  incremental: true
})
