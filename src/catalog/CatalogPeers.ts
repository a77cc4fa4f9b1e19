/** Lists the catalog's peers and sends them RPCs with a timeout. */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import { RpcClientError } from "effect/rpc/RpcClientError"
import type * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"
import { ClusterManager } from "../cluster/ClusterManager.ts"
import * as PeerAddress from "../cluster/PeerAddress.ts"
import type * as ClusterView from "../cluster/state/ClusterView.ts"
import * as Peers from "../peers/Peers.ts"
import * as Member from "../swim/Member.ts"
import { CatalogRpc } from "./CatalogRpc.ts"

/** A peer was unknown, unreachable or too slow. The peer may still have processed the request. Requests that only
 * merge records are safe to retry. */
export class Unreachable extends Schema.TaggedError<Unreachable>()("Unreachable", {
  id: Schema.String,
  detail: Schema.String
}) {}

/** Whether the request failed because the peer's release does not support this RPC. */
export const isUnsupported = ({ detail }: Unreachable): boolean => detail.includes("Unknown request tag")

export type Client = Peers.Client<RpcGroup.Rpcs<typeof CatalogRpc>>

export class CatalogPeers extends Context.Service<CatalogPeers, {
  readonly view: Effect.Effect<ClusterView.ClusterView>
  /** Runs `use` with an RPC client for the member. Typed errors pass through, and all other failures become
   * `Unreachable`. */
  readonly call: <A, E>(
    options: { readonly id: string; readonly within: Duration.Input },
    use: (client: Client) => Effect.Effect<A, E>
  ) => Effect.Effect<A, Exclude<E, RpcClientError> | Unreachable>
}>()("shoal/catalog/CatalogPeers") {}

const isTransport = Schema.is(RpcClientError)
const isTyped = <E>(error: E): error is Exclude<E, RpcClientError> => !isTransport(error)

/** Looks up a member's address. Members that have just left are included, because they may still be handing over
 * bundles. */
const peerOf = (view: ClusterView.ClusterView, id: string): Peers.Peer | undefined => {
  const member = view.members.find((one) => one.id === id && one.status !== "dead")
  return member && PeerAddress.peerOf(member)
}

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
    const clients = yield* Peers.clientsOf(CatalogRpc)
    const call = <A, E>(
      { id, within }: { readonly id: string; readonly within: Duration.Input },
      use: (client: Client) => Effect.Effect<A, E>
    ): Effect.Effect<A, Exclude<E, RpcClientError> | Unreachable> => {
      const unreachable = (detail: string) => new Unreachable({ id, detail })
      const asked = Effect.gen(function*() {
        const peer = peerOf(yield* cluster.view, id)
        if (peer === undefined) return yield* unreachable("the node is not a cluster member, or has no RPC address")
        const client = yield* Effect.mapError(clients(peer), (error) => unreachable(error.detail))
        return yield* use(client)
      })
      return asked.pipe(
        Effect.scoped,
        Effect.timeoutOrElse({ duration: within, orElse: () => unreachable("the request timed out") }),
        Effect.catchCause((cause): Effect.Effect<never, Exclude<E, RpcClientError> | Unreachable> => {
          const error = Cause.findErrorOption(cause)
          if (Option.isNone(error)) return unreachable(Cause.pretty(cause).slice(0, 200))
          return isTyped(error.value) ? Effect.fail(error.value) : unreachable("the connection was closed")
        })
      )
    }
    return CatalogPeers.of({ view: cluster.view, call })
  })
)
