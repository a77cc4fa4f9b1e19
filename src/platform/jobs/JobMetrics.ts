/** Job metrics. Each node reports its own jobs, so sum over all nodes to get the cluster total. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import { Catalog } from "../catalog/Catalog.ts"
import * as Job from "./store/Job.ts"
import { JobStore, type JobStoreError } from "./store/JobStore.ts"

export const accepted = Metric.counter("shoal_jobs_accepted_total", {
  description: "Jobs accepted by this node, excluding duplicates",
  incremental: true
})

export const degraded = Metric.counter("shoal_jobs_underreplicated_total", {
  description: "Jobs accepted with fewer copies than usual, because a node's disk was full or failing",
  incremental: true
})

export const rejected = Metric.counter("shoal_jobs_rejected_total", {
  description: "Jobs rejected by the job store, by reason",
  incremental: true
})

export const attempts = Metric.counter("shoal_job_attempts_total", {
  description: "Job deliveries by function and outcome: succeeded, retried, dead or shed",
  incremental: true
})

export const stored = Metric.gauge("shoal_jobs", { description: "Jobs in this node's queues, by function and state" })

export const lag = Metric.gauge("shoal_jobs_lag_seconds", {
  description: "Time since the oldest waiting job became due, by function"
})

const reasons = {
  QueueFull: "queue-full",
  DiskFull: "disk-full",
  TooLarge: "too-large",
  Unavailable: "unavailable"
}

export const countRejection = (reason: JobStoreError["reason"]): Effect.Effect<void> =>
  Metric.update(Metric.withAttributes(rejected, { reason: reasons[reason] }), 1)

/** Creates an effect that updates the gauges from the store. If the store is slow or down, the gauges keep their
 * previous values. */
export const makeRefresh = (store: JobStore["Service"], isRemoved: (name: string) => boolean): Effect.Effect<void> => {
  let previous: ReadonlyArray<string> = []
  return Effect.gen(function*() {
    const counts = new Map((yield* store.counts("node")).map((each) => [each.queue, each]))
    const now = yield* Clock.currentTimeMillis
    // A queue that has emptied is no longer listed, so its gauges are reset to zero.
    for (const name of new Set([...previous, ...counts.keys()])) {
      if (isRemoved(name)) continue
      const queue = counts.get(name)
      for (const state of [...Job.State.literals, "held" as const]) {
        yield* Metric.update(Metric.withAttributes(stored, { function: name, state }), queue?.[state] ?? 0)
      }
      const lagMs = Math.max(0, now - (queue?.nextRunAt ?? now))
      yield* Metric.update(Metric.withAttributes(lag, { function: name }), lagMs / 1000)
    }
    previous = [...counts.keys()]
  }).pipe(Effect.timeoutOption("500 millis"), Effect.ignore)
}

/** Periodically refreshes the gauges for export to an OpenTelemetry collector. Prometheus does not need this, because
 * each scrape triggers a refresh. */
export const keepFresh = (exportIntervalMs: number): Effect.Effect<never, never, Catalog | JobStore> =>
  Effect.flatMap(
    Effect.all([JobStore, Catalog]),
    ([store, { isRemoved }]) =>
      Effect.forever(Effect.delay(makeRefresh(store, isRemoved), Math.max(500, exportIntervalMs / 4)))
  )
