/** Reports cluster roles, ignoring unrelated membership changes. Tests can provide this service to control
 * `Leader.layerNode`. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import type { MemberId, Run } from "../../swim/Member.ts"
import type { ClusterActor } from "../ClusterActor.ts"
import * as ManagerInternals from "../ManagerInternals.ts"
import * as ClusterView from "../state/ClusterView.ts"
import * as Rendezvous from "../state/Rendezvous.ts"
import * as Reign from "./Reign.ts"

/** The roles in a cluster as one node sees them. */
export interface ClusterRoles {
  /** The local node. */
  readonly self: Run
  readonly role: ClusterView.Role
  /** The current reign, if known. The epoch increases with each new master. `kind` is `granted` if the reign began with
   * a handover. */
  readonly reign: Reign.Reign | undefined
  /** The master's ID. Undefined unless the master is alive or suspect. */
  readonly master: MemberId | undefined
  /** The replicas in rank order. */
  readonly replicas: ReadonlyArray<MemberId>
  /** On a worker, the replica that it reads from. Workers are spread over the replicas by hashing. */
  readonly replica?: MemberId | undefined
}

/** The roles in the cluster, as this node sees them. */
export class Roles extends Context.Service<Roles, {
  readonly current: Effect.Effect<ClusterRoles>
  /** Emits the current roles, then each change. A slow consumer receives only the latest value. */
  readonly changes: Stream.Stream<ClusterRoles>
}>()("shoal/cluster/Roles") {}

const rolesOf = (view: ClusterView.ClusterView): ClusterRoles => ({
  self: { id: view.self, bootId: view.bootId },
  role: view.role,
  reign: view.reign,
  master: ClusterView.master(view)?.id,
  replicas: view.replicas,
  ...(view.role === "worker" && view.replicas.length > 0
    ? { replica: Rendezvous.pick(view.self, view.replicas.map((id) => ({ id })))?.id }
    : {})
})

const equals = (a: ClusterRoles, b: ClusterRoles): boolean =>
  a.role === b.role && a.master === b.master && a.replicas.join("\n") === b.replicas.join("\n") &&
  (a.reign === b.reign || b.reign !== undefined && Reign.equals(a.reign, b.reign))

/** Derives roles from the cluster manager. */
export const layerActor: Layer.Layer<Roles, never, ClusterActor> = Layer.effect(
  Roles,
  Effect.map(ManagerInternals.current, (internals) =>
    ManagerInternals.attach(
      internals,
      Roles.of({
        current: Effect.map(internals.actor.view, rolesOf),
        changes: Stream.changesWith(Stream.map(internals.actor.views, rolesOf), equals)
      })
    ))
)
