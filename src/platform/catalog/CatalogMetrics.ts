/** Catalog metrics. Every label has a small, fixed set of values. */
import * as Metric from "effect/Metric"

export const functions = Metric.gauge("shoal_catalog_functions", {
  description: "Callable functions in this node's catalog"
})

export const prepared = Metric.gauge("shoal_catalog_prepared", {
  description: "Prepared catalog changes on this node that are waiting to be committed or aborted"
})

export const underReplicated = Metric.gauge("shoal_catalog_under_replicated_versions", {
  description: "Retained versions that are available but have fewer than 3 copies (or one per node in smaller clusters)"
})

export const unavailable = Metric.gauge("shoal_catalog_unavailable_versions", {
  description: "Retained versions whose code is not on any reachable node"
})

/** Labeled by `outcome`: `durable`, `not-durable`, or `fewer-copies` if some disks refused an acknowledged write. */
export const writes = Metric.counter("shoal_catalog_writes_total", {
  description: "Catalog writes that this node coordinated while it was the master",
  incremental: true
})

export const conflicts = Metric.counter("shoal_catalog_conflicts_total", {
  description: "Deploys and removals that were overridden by a concurrent deploy",
  incremental: true
})

export const promoted = Metric.counter("shoal_catalog_promoted_total", {
  description: "Changes prepared by a previous master and committed by this node",
  incremental: true
})

export const pulled = Metric.counter("shoal_catalog_pulled_total", {
  description: "Catalog records pulled from peers during anti-entropy",
  incremental: true
})

/** Labeled by `outcome`: `ok` or `failed`. */
export const fetches = Metric.counter("shoal_catalog_fetches_total", {
  description: "Attempts to fetch a bundle from a peer",
  incremental: true
})

export const setAside = Metric.counter("shoal_catalog_set_aside_total", {
  description: "Corrupt catalog files detected",
  incremental: true
})

/** A record with an out-of-range stamp is rejected because it could take precedence over every later write. */
export const refused = Metric.counter("shoal_catalog_refused_total", {
  description: "Catalog records rejected because their logical timestamp is out of range",
  incremental: true
})

export const lastBackup = Metric.gauge("shoal_backup_last_timestamp_seconds", {
  description: "Unix time at which this node last finished streaming a complete, current backup"
})
