/** Lists the catalog's peers and sends them RPCs with a timeout. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as RpcGroup from "effect/rpc/RpcGroup"
import { ClusterManager } from "../cluster/ClusterManager.ts"
import * as PeerClient from "../cluster/PeerClient.ts"
import type * as ClusterView from "../cluster/state/ClusterView.ts"
import type * as Peers from "../peers/Peers.ts"
import * as Member from "../swim/Member.ts"
import { CatalogRpc } from "./CatalogRpc.ts"

export type Client = Peers.Client<RpcGroup.Rpcs<typeof CatalogRpc>>

export class CatalogPeers extends Context.Service<CatalogPeers, {
  readonly view: Effect.Effect<ClusterView.ClusterView>
  readonly call: PeerClient.PeerClient<RpcGroup.Rpcs<typeof CatalogRpc>>["call"]
}>()("shoal/catalog/CatalogPeers") {}

/** Lists active peers in rank order: the master, replicas, workers, then suspects. Membership-only agents are excluded
 * because they store no data. A master that has been reported lost is also excluded. */
export const others = (view: ClusterView.ClusterView): ReadonlyArray<Member.MemberId> => {
  const place = (member: ClusterView.MemberView): number => {
    if (member.status === "suspect") return Number.MAX_SAFE_INTEGER
    if (member.id === view.reign?.id) return -1
    const replica = view.replicas.indexOf(member.id)
    return replica < 0 ? view.replicas.length : replica
  }
  const counts = (member: ClusterView.MemberView): boolean =>
    Member.isActive(member.status) && member.meta !== undefined && member.id !== view.self && member.id !== view.lost
  return view.members.filter(counts).sort((a, b) => place(a) - place(b)).map((member) => member.id)
}

/** Whether a member supports catalog values. Nodes on 0.1.0 store only functions. */
export const hasValues = ({ members }: ClusterView.ClusterView, id: string): boolean =>
  members.find((member) => member.id === id)?.meta?.files === true

export const layer: Layer.Layer<CatalogPeers, never, ClusterManager | Peers.Peers> = Layer.effect(
  CatalogPeers,
  Effect.gen(function*() {
    const cluster = yield* ClusterManager
    // Members that have just left are included, because they may still be handing over bundles.
    const { call } = yield* PeerClient.make(CatalogRpc, ({ status }) => status !== "dead")
    return CatalogPeers.of({ view: cluster.view, call })
  })
)
