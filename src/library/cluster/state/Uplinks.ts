/** Assigns each node the nodes that it turns to for routine work. PURE.
 *
 * The master and the replicas share the worker nodes by rendezvous hashing, so each has about sqrt(N) of them. A worker
 * node's first uplink is also the node that answers its route lookups. A replica's first uplink is the master. */
import type { MemberId } from "../../swim/Member.ts"
import type * as ClusterView from "./ClusterView.ts"
import type { MemberView } from "./ClusterView.ts"
import * as Rendezvous from "./Rendezvous.ts"

/** The master and the replicas, which have the whole routing table and every bundle. */
export const keepers = (view: ClusterView.ClusterView): ReadonlyArray<MemberView> =>
  view.members.filter(({ role }) => role === "master" || role === "replica")

/** Lists up to `count` uplinks of this node, in order of preference. Suspects come last. */
export const own = (view: ClusterView.ClusterView, count: number): ReadonlyArray<MemberId> => {
  const others = keepers(view).filter(({ id }) => id !== view.self)
  const place = ({ role, status }: MemberView): number =>
    status === "suspect" ? 2 : role === "master" && view.role === "replica" ? 0 : 1
  return Rendezvous.order(view.self, others, others.length)
    .sort((a, b) => place(a) - place(b))
    .slice(0, count)
    .map(({ id }) => id)
}

const assignments = new WeakMap<ClusterView.ClusterView, ReadonlyMap<string, MemberView>>()

/** Maps each worker node's ID to its first uplink. */
export const ofWorkers = (view: ClusterView.ClusterView): ReadonlyMap<string, MemberView> => {
  const known = assignments.get(view)
  if (known !== undefined) return known
  const candidates = keepers(view).filter(({ status }) => status === "alive")
  const assigned = new Map<string, MemberView>()
  for (const { id, role } of view.members) {
    const uplink = role === "worker" && id !== view.lost ? Rendezvous.pick(id, candidates) : undefined
    if (uplink !== undefined) assigned.set(id, uplink)
  }
  assignments.set(view, assigned)
  return assigned
}

/** Lists the nodes whose first uplink is this node. */
export const downlinks = (view: ClusterView.ClusterView): ReadonlyArray<string> => {
  if (view.role === "worker") return []
  const workers = [...ofWorkers(view)].filter(([, { id }]) => id === view.self).map(([id]) => id)
  return view.role === "master" ? [...view.replicas, ...workers] : workers
}
