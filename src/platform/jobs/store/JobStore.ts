/** Durable storage for jobs: Effect's `PersistedQueueStore`, extended with inspection, retries and cancellation.
 *
 * Each function has its own queue. Job IDs must be unique across all queues, and at most 255 characters long. Delivery
 * is at least once. Finished jobs expire automatically. */
import * as Context from "effect/Context"
import type * as Duration from "effect/Duration"
import type * as Effect from "effect/Effect"
import type * as Option from "effect/Option"
import type * as PersistedQueue from "effect/persistence/PersistedQueue"
import * as Schema from "effect/Schema"
import type * as Stream from "effect/Stream"
import type { Shortfall } from "../../../contract/protocol/JobLink.ts"
import type * as Job from "./Job.ts"

/** The store refused or failed a request. After `Unavailable`, the change may still take effect, so a retry is safe
 * only with the same job ID. For every other reason nothing was changed. */
export class JobStoreError extends Schema.TaggedError<JobStoreError>()("JobStoreError", {
  reason: Schema.Literals(["QueueFull", "DiskFull", "TooLarge", "Unavailable"]),
  message: Schema.String,
  /** Set if no reachable node has the job, but an unreachable one may. */
  isOutOfReach: Schema.optionalKey(Schema.Boolean)
}) {}

/** Fail a `take` handler with this error to record `message` as the job's error. If `final` is true, the job becomes
 * a dead letter even if it has attempts left. Any other failure is recorded with its own message and retried. */
export class AttemptFailed extends Schema.TaggedError<AttemptFailed>()("AttemptFailed", {
  message: Schema.String,
  final: Schema.Boolean
}) {}

/** Fail a `take` handler with this error to put the job back for `delayMs` without counting the attempt. */
export class Postponed extends Schema.TaggedError<Postponed>()("Postponed", { delayMs: Schema.Finite }) {}

export interface NewJob {
  /** The queue's name. */
  readonly name: string
  readonly id: string
  /** Any JSON value. */
  readonly element: unknown
  /** Whether the ID may have been used before. Other nodes are checked for a duplicate only if this is true. */
  readonly isCustomId: boolean
  /** Whether the job replaces a dead or cancelled job with its ID. Requires `isCustomId`. */
  readonly reusesId?: boolean | undefined
  readonly delay?: Duration.Duration | undefined
}

export interface Accepted {
  /** True if an unexpired job keeps the same ID, in which case nothing was added. */
  readonly duplicate: boolean
  readonly shortfall?: Shortfall
}

export interface StoredJob extends Job.Job {
  /** Undefined once the job has succeeded. */
  readonly element: unknown
}

/** The result of `retry` or `cancel`. If `changed` is false, the job's state did not allow the change. */
export interface Change {
  readonly job: Job.Job
  readonly changed: boolean
  /** Whether a cancelled job may still run, on a node that is out of reach. A repeated `cancel` reports that too. */
  readonly isUnconfirmed?: boolean | undefined
}

type Base = PersistedQueue.PersistedQueueStore["Service"]

export interface Service extends Base {
  readonly kind: "embedded" | "postgres"
  /** Like `offer`, but with typed errors. Succeeds once the job is durable. */
  readonly enqueue: (job: NewJob) => Effect.Effect<Accepted, JobStoreError>
  /** Emits the names of queues that have unfinished jobs for this node to `take`. Queues with existing jobs come first,
   * and a name is emitted again as new jobs arrive. Subscribing does not start a store that has not been used yet. */
  readonly queues: Stream.Stream<string>
  /** Finds a job anywhere in the cluster. */
  readonly get: (id: string) => Effect.Effect<Option.Option<StoredJob>, JobStoreError>
  /** Lists the cluster's jobs, newest first. */
  readonly list: (filter: Job.Filter) => Effect.Effect<ReadonlyArray<Job.Job>, JobStoreError>
  /** Whether a node is out of reach that may have jobs of its own, or other states of the listed ones. */
  readonly isPartial: Effect.Effect<boolean, JobStoreError>
  /** Counts jobs by queue. The `node` scope is meant for metrics. It counts only the jobs that this node is responsible
   * for, so a sum over all nodes counts each job once. */
  readonly counts: (scope: "node" | "cluster") => Effect.Effect<ReadonlyArray<Job.Counts>, JobStoreError>
  /** Requeues a dead or cancelled job with its attempts reset, releases a held job, or makes a waiting job due now. */
  readonly retry: (id: string) => Effect.Effect<Option.Option<Change>, JobStoreError>
  /** Cancels an unfinished job or discards a dead letter. A running attempt is not interrupted, but its result is ignored. */
  readonly cancel: (id: string) => Effect.Effect<Option.Option<Change>, JobStoreError>
  /** Prepares the node to leave: `take` stops returning jobs, and the node's jobs move to other nodes. Waits for the
   * jobs already taken to be settled. `enqueue` keeps working. */
  readonly handOver: Effect.Effect<void>
}

export class JobStore extends Context.Service<JobStore, Service>()("shoal/jobs/store/JobStore") {}
