/** Calls an RPC on another node: finds the member, connects, applies a timeout and classifies the failure.
 *
 * The cluster actor's own messages use `PeerCalls` instead, because they precede the view. */
import * as Cause from "effect/Cause"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type * as Rpc from "effect/rpc/Rpc"
import { RpcClientError } from "effect/rpc/RpcClientError"
import type * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Peers from "../peers/Peers.ts"
import { ClusterManager } from "./ClusterManager.ts"
import * as ManagerInternals from "./ManagerInternals.ts"
import * as PeerAddress from "./PeerAddress.ts"
import type { MemberView } from "./state/ClusterView.ts"
import { hasExited, Unreachable } from "./Unreachable.ts"

export { hasExited, Unreachable }

/** Describes a failure in a few words, for reports that list many nodes. */
export const summarize = ({ detail, reason }: Unreachable): string => {
  if (reason === "NoAddress") return "no known address"
  if (reason === "Timeout") return "timed out"
  return reason === "Refused" || reason === "Dial" ? detail : "no response"
}

/** A member to look up in the current view, or one specific process. */
export type Target =
  & ({ readonly id: string } | { readonly member: MemberView })
  & Pick<Peers.Peer, "lane" | "unshared">
  & {
    /** Pings a member that refuses the connection, which takes up to half a second. Otherwise, `hasExited` is never true. */
    readonly confirmsExit?: boolean | undefined
  }

const idOf = (target: Target): string => "id" in target ? target.id : target.member.id

export interface PeerClient<Rpcs extends Rpc.Any> {
  /** Runs `use` with a client for the target. Typed errors pass through, and other failures become `Unreachable`.
   * The timeout, `within`, includes connecting. */
  readonly call: <A, E>(
    target: Target & { readonly within?: Duration.Input },
    use: (client: Peers.Client<Rpcs>) => Effect.Effect<A, E>
  ) => Effect.Effect<A, Exclude<E, RpcClientError> | Unreachable>
  /** Returns a client that stays connected until the scope closes, for streaming RPCs. */
  readonly connect: (target: Target) => Effect.Effect<Peers.Client<Rpcs>, Unreachable, Scope.Scope>
}

const isTransport = Schema.is(RpcClientError)
const isUnavailable = Schema.is(Peers.PeerUnavailable)
const isTyped = <E>(error: E): error is Exclude<E, RpcClientError> => !isTransport(error)

const classify = <E>(id: string, cause: Cause.Cause<E>): Exclude<E, RpcClientError> | Unreachable => {
  const error = Cause.findErrorOption(cause)
  if (Option.isSome(error)) {
    if (isTyped(error.value)) return error.value
    return new Unreachable({ id, reason: "Closed", detail: "the connection was closed" })
  }
  const isUnsupported = Peers.unknownProcedure(cause) !== undefined
  const reason = isUnsupported ? "Unsupported" : Cause.hasInterruptsOnly(cause) ? "Interrupted" : "Defect"
  return new Unreachable({ id, reason, detail: Cause.pretty(cause).slice(0, 200) })
}

/** Creates a client for an RPC group. Members that `include` rejects are treated as having no address. */
export const make = Effect.fnUntraced(function*<Rpcs extends Rpc.Any>(
  group: RpcGroup.RpcGroup<Rpcs>,
  include: (member: MemberView) => boolean = () => true
) {
  const cluster = yield* ClusterManager
  const answers = (yield* ManagerInternals.find(cluster))?.actor.membership.answers
  const clients = yield* Peers.clientsOf(group)
  const { deadlines } = yield* Peers.Peers

  const explainDial = Effect.fnUntraced(
    function*(target: Target, member: MemberView, { detail, id, reason }: Peers.PeerUnavailable) {
      if (reason !== "Refused") {
        return yield* new Unreachable({ id, reason: "Dial", detail, isDialTimeout: reason === "Timeout" })
      }
      if (target.confirmsExit !== true) return yield* new Unreachable({ id, reason, detail })

      if (member.status !== "dead" && answers !== undefined && (yield* answers(member))) {
        const advice = `${detail} refuses connections, although the node answers pings; check its firewall`
        return yield* new Unreachable({ id, reason: "Dial", detail: advice })
      }
      return yield* new Unreachable({ id, reason, detail, hasExited: true })
    }
  )

  const reach = <A, E, R>(target: Target, dial: (peer: Peers.Peer) => Effect.Effect<A, E | Peers.PeerUnavailable, R>) =>
    Effect.flatMap(cluster.view, ({ members }): Effect.Effect<A, E | Unreachable, R> => {
      const id = idOf(target)
      const member = "member" in target ? target.member : members.find((each) => each.id === id && include(each))
      const peer = member && PeerAddress.peerOf(member)
      if (member === undefined || peer === undefined) {
        const detail = "the node is not a cluster member, or has no RPC address"
        return Effect.fail(new Unreachable({ id, reason: "NoAddress", detail }))
      }

      return Effect.catchIf(
        dial({ ...peer, lane: target.lane, unshared: target.unshared }),
        isUnavailable,
        (error) => explainDial(target, member, error)
      )
    })

  const call = <A, E>(
    target: Target & { readonly within?: Duration.Input },
    use: (client: Peers.Client<Rpcs>) => Effect.Effect<A, E>
  ): Effect.Effect<A, Exclude<E, RpcClientError> | Unreachable> => {
    const id = idOf(target)
    const { within } = target
    const request = reach<A, E, never>(target, (peer) => clients.call(peer, (client) => use(client)))
    const timeOut = () => Effect.fail(new Unreachable({ id, reason: "Timeout", detail: "the request timed out" }))
    return Effect.catchCause(
      within === undefined ? request : deadlines.raceAfter(request, Duration.toMillis(within), timeOut),
      (cause) => Effect.fail(classify(id, cause))
    )
  }
  const connect: PeerClient<Rpcs>["connect"] = (target) =>
    reach<Peers.Client<Rpcs>, never, Scope.Scope>(target, clients.connect)
  return { call, connect } satisfies PeerClient<Rpcs>
})
