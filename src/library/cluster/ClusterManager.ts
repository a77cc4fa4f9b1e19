/** A node's control plane API: the cluster view, route registration and lookup, start leases and calls to the
 * master. */
import * as Context from "effect/Context"
import type * as Duration from "effect/Duration"
import type * as Effect from "effect/Effect"
import type * as Stream from "effect/Stream"
import type { MemberId, Run } from "../swim/Member.ts"
import type { HandoverRefused, LowerReign, Malformed, NoMaster, NotMaster } from "./ClusterError.ts"
import type * as Reign from "./election/Reign.ts"
import type * as HandoverParts from "./handover/HandoverParts.ts"
import type * as Handover from "./handover/HandoverService.ts"
import type * as RouteLookup from "./routing/RouteLookup.ts"
import type * as ClusterView from "./state/ClusterView.ts"

export { HandoverRefused, NoMaster, NotMaster } from "./ClusterError.ts"
export type { HandedOver } from "./handover/HandoverService.ts"
export type { Route } from "./routing/RouteLookup.ts"

/** Identifies a node process by member ID and boot ID. */
export type NodeRef = Run

/** The result of looking up where a function version runs.
 *
 * If `lease` is `none`, the version is already warm on `nodes`. If it is `granted`, this node should start the version:
 * either it holds the start lease, or the lookup timed out. If it is `wait`, the node in `nodes` is starting the
 * version, and the call should be sent there. */
export interface Located {
  readonly nodes: ReadonlyArray<NodeRef>
  readonly lease: "granted" | "wait" | "none"
}

/** Provides this node's view of the cluster: members and their roles, the master, and where functions are running.
 *
 * @example
 * const role = ClusterManager.ClusterManager.use(({ view }) => Effect.map(view, ({ role }) => role)) */
export class ClusterManager extends Context.Service<ClusterManager, {
  /** The members with their roles, and the reign that this node follows. */
  readonly view: Effect.Effect<ClusterView.ClusterView>
  /** Emits the current view, then each change. A slow consumer receives only the latest view. */
  readonly views: Stream.Stream<ClusterView.ClusterView>
  /** Records that this node runs a version. The route is sent to the master in the background, and again after a
   * failover.
   * @internal */
  readonly register: (version: string) => Effect.Effect<void>
  /** Records that this node no longer runs a version.
   * @internal */
  readonly deregister: (version: string) => Effect.Effect<void>
  /** Finds the nodes that run a version. If the lookup times out, the result is `granted`.
   * @internal */
  readonly locate: (version: string) => Effect.Effect<Located>
  /** Renews a start lease. Call it every 100 ms while the version is starting.
   * @internal */
  readonly renewLease: (version: string) => Effect.Effect<void>
  /** Releases the lease after a failed start. After a successful start, `register` releases it.
   * @internal */
  readonly endLease: (version: string) => Effect.Effect<void>
  /** The number of live entries in this node's routing table. */
  readonly routes: Effect.Effect<number>
  /** Lists the live routes in no particular order. Changes made while the list is being built may be missing. A
   * worker node knows only its own routes. */
  readonly routesOf: Effect.Effect<ReadonlyArray<RouteLookup.Route>>
  /** Returns the current reign if this node is the master, and fails with `NotMaster` otherwise. */
  readonly mastership: Effect.Effect<Reign.Reign, NotMaster>
  /** Returns the reign under which a write may start. If a handover has paused writes, this waits for the handover to
   * end. Check `mastership` again before publishing the write.
   * @internal */
  readonly writable: Effect.Effect<Reign.Reign, NotMaster>
  /** Whether writes can start immediately.
   * @internal */
  readonly isOpen: Effect.Effect<boolean>
  /** The time at which this node last became the only master. If the value changes between two reads, another node was
   * master in the meantime, perhaps on the other side of a partition.
   * @internal */
  readonly tenure: Effect.Effect<number>
  /** Asks the current master to transfer its role to the member `to`. Times out after 15 s. A rejected handover
   * changes nothing. */
  readonly handover: (to: MemberId) => Effect.Effect<Handover.HandedOver, HandoverRefused | NoMaster>
  /** Prevents this node from becoming master. If it already is the master, spends up to 2 s trying to transfer the
   * role to another node.
   * @internal */
  readonly retire: Effect.Effect<void>
  /** Registers state that the next master must load during a handover.
   * @internal */
  readonly takesPart: (part: HandoverParts.Part) => Effect.Effect<void>
  /** Checks the reign of a control message. Fails unless this node already follows that reign or can switch to it.
   * Invariants: R1.
   * @internal */
  readonly admit: (reign: Reign.Reign) => Effect.Effect<void, LowerReign | Malformed>
  /** Tells the cluster manager about a reign that was seen in a handshake, an error or a catalog.
   * @internal */
  readonly learn: (reign: Reign.Reign) => Effect.Effect<void>
  /** Reports an epoch found in the catalog, so that this node's future reigns use a higher epoch. If this node is the
   * master and its epoch is lower, it starts a new reign.
   * @internal */
  readonly observeEpoch: (epoch: number) => Effect.Effect<void>
  /** Runs `call` against the current master, which may be this node. The call must be idempotent: it is retried on
   * `NotMaster`, after a failover, and on errors that match `retryOn`. Fails with `NoMaster` after `within`
   * (default: 5 s), and includes the last retried error in the message. */
  readonly masterCall: <A, E, R>(
    call: (master: NodeRef & { readonly reign: Reign.Reign }) => Effect.Effect<A, E, R>,
    options?: {
      readonly within?: Duration.Input | undefined
      readonly retryOn?: ((error: E) => boolean) | undefined
    }
  ) => Effect.Effect<A, Exclude<E, NotMaster> | NoMaster, R>
}>()("shoal/cluster/ClusterManager") {}
