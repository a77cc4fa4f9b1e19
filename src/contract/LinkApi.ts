/** The methods that a node's gateway and its control plane offer each other. Admin bodies may contain secrets. */
import type { Channel, Notification, Port, Request } from "../os/Channel.ts"
import type { CallHistogram } from "./protocol/CallHistogram.ts"
import type { CallSample } from "./protocol/CallSample.ts"
import type * as Executor from "./protocol/Executor.ts"
import type * as JobLink from "./protocol/JobLink.ts"
import type * as KvLink from "./protocol/KvLink.ts"
import type * as Link from "./protocol/Link.ts"
import type * as SqlLink from "./protocol/SqlLink.ts"
import type * as TaskLink from "./protocol/TaskLink.ts"
import type * as Warm from "./protocol/Warm.ts"
import type * as WorkflowTicket from "./protocol/WorkflowTicket.ts"
import type { Search, UnsavedData } from "./UnsavedData.ts"

/** `LinkServer` handles these methods, except that `Jobs` handles those for jobs, `Kv` those for the store, and
 * `Rescue` the one for workflows. */
export interface ControlApi {
  /** Looks up where a version is warm. If it runs nowhere, the lookup also requests its start lease. */
  readonly locate: Request<string, { readonly nodes: ReadonlyArray<Link.NodeRef>; readonly lease: Link.Lease }>
  /** `ref` is an alias, `@` plus a version prefix, or undefined for the live version. `unavailable` means that no node
   * could be reached, so the function may exist. */
  readonly resolve: Request<
    { readonly name: string; readonly ref: string | undefined },
    Link.Version | "not-found" | "unavailable"
  >
  /** Returns a bundle's local path, fetching it from a peer if necessary. */
  readonly bundle: Request<{ readonly digest: string; readonly directory?: string | undefined }, string | Link.Failure>
  /** Verifies the bundle with this digest. Returns true only if it was corrupt or missing and has been restored. */
  readonly repair: Request<string, boolean>
  /** A streaming response sends its head and then its body as chunks, and ends with false if it was truncated. A
   * canceled request is abandoned only if it has not changed anything yet. */
  readonly admin: Request<
    Link.AdminRequest,
    Link.AdminHead & { readonly body: Uint8Array } | boolean,
    Link.AdminHead | Uint8Array
  >
  /** Returns the directory of a function's volume, if this node may use it. */
  readonly volume: Request<string, string | Link.Failure>
  /** Runs a scheduled command, on the node that has the function's volume if there is one. */
  readonly command: Request<TaskLink.Run, TaskLink.Exit>
  readonly offerJob: Request<JobLink.Offer, JobLink.Refusal | JobLink.Receipt>
  readonly cancelJob: Request<JobLink.Cancellation, JobLink.Refusal | JobLink.Forbidden | JobLink.Cancelled>
  /** Always responds. It retries by itself while the store's holders change, and applies a write at most once. */
  readonly kv: Request<KvLink.Operation, KvLink.Result | KvLink.Oversized>
  /** Waits until it has news, or is canceled. */
  readonly kvAwait: Request<KvLink.Await, KvLink.Changed>
  /** Passes a port to the database thread, which answers each `LeasedRead` on it. The port closes with that thread. */
  readonly kvPort: Notification<Port>
  readonly lostRuns: Notification<WorkflowTicket.Lost>
  /** Records that this node has a running instance of a version, and releases the start lease. */
  readonly started: Notification<string>
  /** Removes this node's route after a version's last instance stops. */
  readonly stopped: Notification<string>
  /** The version's last instance on this node was stopped to make room for another function. */
  readonly evicted: Notification<Warm.Version>
  /** An instance of a deployed version crashed or failed to start. */
  readonly crashed: Notification<
    {
      readonly name: string
      readonly version: string
      readonly reason: Executor.StartReason
      readonly hadStarted: boolean
      /** One line, with its secrets masked. */
      readonly error?: string
    }
  >
  /** An instance has data outside its volume. Once the instance has stopped, that data `isLost`. */
  readonly discarded: Notification<
    UnsavedData & { readonly name: string; readonly version: string; readonly isLost: boolean }
  >
  readonly shortage: Notification<Executor.Shortage>
  readonly thrashing: Notification<Link.Thrashing>
  /** Extends a version's start lease. Sent every 100 ms while an instance is starting. */
  readonly leaseRenew: Notification<string>
  /** Releases a version's start lease if no instance was started. */
  readonly leaseEnd: Notification<string>
  /** The gateway has stopped accepting calls and finished those in flight. */
  readonly drained: Notification
}

/** `Gateway` handles these methods. */
export interface GatewayApi {
  /** Sent at startup and after every change. `epoch` is the current master's epoch, or 0 if there is no master.
   * `hasOldNode` is set while a member lacks feature level 10. */
  readonly view: Notification<
    { readonly epoch: number; readonly members: ReadonlyArray<Link.Member>; readonly hasOldNode?: boolean }
  >
  /** The whole catalog is sent in batches at startup, followed by incremental updates. */
  readonly catalog: Notification<Link.Functions>
  /** Renews or revokes the lease on this node's copy of the key-value store. `KvServer` handles it. */
  readonly kvLease: Notification<KvLink.Lease | undefined>
  /** Responds once all earlier notifications have been applied. */
  readonly sync: Request<void, true>
  /** Starts a version, sends the result as a chunk, and keeps the instance until the request is canceled. The instance
   * then stays warm if the version went live. */
  readonly startupCheck: Request<Link.StartupRequest, never, Link.StartupResult, "live">
  readonly measure: Request<void, Link.NodeLoad>
  /** The part of `measure` that the routine checks need. Its cost does not grow with the number of functions. */
  readonly troubles: Request<void, Link.Troubles>
  /** Returns the calls since the previous request, with times relative to the response. */
  readonly samples: Request<void, ReadonlyArray<CallSample>>
  /** Returns the statistics with these names, for the client calls since the node started. */
  readonly totals: Request<ReadonlyArray<string>, ReadonlyArray<CallHistogram>>
  /** Sets how many instances of each function this node must keep running. */
  readonly reserve: Notification<Link.NodeLoad["reserved"]>
  /** Starts a version somewhere in the cluster, because it is about to be called. */
  readonly prewarm: Notification<Link.Version>
  /** Lists the versions that are warm on this node. After `isLeaving`, the node accepts no more moves. */
  readonly warmSet: Request<{ readonly isLeaving: boolean }, ReadonlyArray<Warm.Version>>
  readonly unsaved: Request<Search, ReadonlyArray<string>>
  /** The move continues even if the request is canceled. */
  readonly move: Request<Warm.Move, Warm.Outcome>
  /** The node is leaving: fail `/readyz`, close connections after their responses, and finish in-flight calls. */
  readonly draining: Notification
  /** `attempt` starts at 1. */
  readonly deliverJob: Request<{ readonly job: JobLink.Job; readonly attempt: number }, JobLink.Outcome>
  /** Always responds. It retries by itself while the database changes its owner. */
  readonly sql: Request<SqlLink.Request, SqlLink.Done | SqlLink.Failure>
  /** Canceling stops the task. */
  readonly task: Request<TaskLink.Request, TaskLink.Exit, TaskLink.Event>
  /** Responds once the data has been written, or with false if the task no longer reads it. */
  readonly taskInput: Request<TaskLink.Input, boolean>
}

/** The gateway's link to the control plane. */
export type ControlLink = Channel<ControlApi, GatewayApi>
/** The control plane's link to the gateway. */
export type GatewayLink = Channel<GatewayApi, ControlApi>
