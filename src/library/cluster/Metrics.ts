/** Control plane metrics. None of them has a per-member label. */
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Metric from "effect/Metric"
import type * as Scope from "effect/Scope"

export const inputs = Metric.counter("shoal_cluster_inputs_total", {
  description: "Messages processed by the cluster manager",
  incremental: true
})

export const rejected = Metric.counter("shoal_cluster_rejected_total", {
  description: "Control messages rejected or ignored",
  incremental: true
})

export const reigns = Metric.counter("shoal_cluster_reign_changes_total", {
  description: "Changes of master or master epoch accepted by this node",
  incremental: true
})

export const restarts = Metric.counter("shoal_cluster_restarts_total", {
  description: "Cluster manager restarts caused by an internal error",
  incremental: true
})

export const mailbox = Metric.gauge("shoal_cluster_mailbox", {
  description: "Messages queued for the cluster manager"
})

export const batches = Metric.counter("shoal_cluster_batches_total", {
  description: "Batches of routing changes published to replicas",
  incremental: true
})

export const batchEntries = Metric.counter("shoal_cluster_batch_entries_total", {
  description: "Routing changes published to replicas",
  incremental: true
})

export const routes = Metric.gauge("shoal_cluster_routes", {
  description: "Live routing entries in this node's table"
})

/** Counts the routes whenever the metrics are read, because doing so after every change would cost a pass over all nodes. */
export const registerRoutes = Effect.fnUntraced(
  function*(count: () => number): Effect.fn.Return<void, never, Scope.Scope> {
    const hooks = { get: () => ({ value: count() }), update: constVoid, modify: constVoid }
    const registration = Metric.registerUnsafe(routes, yield* Effect.context<never>(), hooks)
    yield* Effect.addFinalizer(() => Effect.sync(() => registration.remove()))
  }
)

export const epoch = Metric.gauge("shoal_cluster_epoch", {
  description: "Epoch of the current master, as seen by this node"
})

export const role = Metric.gauge("shoal_cluster_role", {
  description: "Role of this node: 1 for master, 2 for replica, 3 for worker"
})

/** Drops to 0 when this node loses contact with the master, and returns to 1 once it has a master again. */
export const hasMaster = Metric.gauge("shoal_cluster_has_master", {
  description: "1 if this node sees a live master, otherwise 0"
})

export const withoutMaster = Metric.histogram("shoal_cluster_without_master_milliseconds", {
  description: "Duration of each period in which this node had no master",
  boundaries: [10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10_000, 30_000, 60_000]
})

/** The master sends an update or a digest at least once per second, so a healthy replica lags by up to about 1 s. */
export const replicaLag = Metric.gauge("shoal_cluster_replica_lag_milliseconds", {
  description: "Time since this replica was last in sync with the master; 0 on other nodes"
})

export const snapshots = Metric.counter("shoal_cluster_snapshots_total", {
  description: "Routing table snapshots sent to replicas",
  incremental: true
})

export const snapshotBytes = Metric.counter("shoal_cluster_snapshot_bytes_total", {
  description: "Bytes of routing entries in snapshots sent to replicas, before encoding",
  incremental: true
})

/** Labeled by outcome: `done` or the failure reason. */
export const handovers = Metric.histogram("shoal_cluster_handover_milliseconds", {
  description: "Duration of attempts to transfer the master role from this node",
  boundaries: [5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10_000]
})

export const closed = Metric.histogram("shoal_cluster_handover_closed_milliseconds", {
  description: "How long this master paused writes for a handover",
  boundaries: [1, 2, 5, 10, 20, 50, 100, 200, 500, 1000]
})
