/** Metrics of replicated state. Each has the label `state`. */
import * as Metric from "effect/Metric"

export const entries = Metric.gauge("shoal_state_entries", {
  description: "Entries in this member's full copy of a replicated state; 0 if it holds none"
})

export const size = Metric.gauge("shoal_state_bytes", {
  description: "Length of the keys and values in this member's full copy of a replicated state, in UTF-16 code units"
})

/** An idle master confirms its version about once per second, so a healthy member lags by up to two seconds. */
export const lag = Metric.gauge("shoal_state_lag_milliseconds", {
  description: "Time since this member's copy or cache of a replicated state was last known to be current"
})

export const losses = Metric.counter("shoal_state_losses_total", {
  description: "Losses of acknowledged updates that this member has detected, by reason",
  incremental: true
})
