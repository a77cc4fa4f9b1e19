/** Effect RPC between members, with service discovery, load balancing and failover.
 *
 * A call that could not be sent is retried on another member. A call that may have run is retried only if it is
 * marked `Idempotent`. */
import * as Arr from "effect/Array"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Random from "effect/Random"
import type * as Result from "effect/Result"
import type * as Rpc from "effect/rpc/Rpc"
import type * as RpcClient from "effect/rpc/RpcClient"
import type * as RpcGroup from "effect/rpc/RpcGroup"
import * as RpcSchema from "effect/rpc/RpcSchema"
import * as RpcServer from "effect/rpc/RpcServer"
import type * as Scope from "effect/Scope"
import * as SocketServer from "effect/socket/SocketServer"
import * as Stream from "effect/Stream"
import { DrainTimeout } from "../actor/DrainTimeout.ts"
import type { BootId, MemberId } from "../swim/Member.ts"
import * as Drain from "./Drain.ts"
import * as Failover from "./Failover.ts"
import * as KeyRing from "./KeyRing.ts"
import type { Failure } from "./PeerFailure.ts"
import { type NotAnnounced, type Peer, PeerNetwork, type Server } from "./PeerNetwork.ts"
import * as Peers from "./Peers.ts"
import * as PeerServer from "./PeerServer.ts"
import * as SchemaDigest from "./SchemaDigest.ts"

export { type Failure, NoPeer, OtherSchema, PeerLost, TooLarge } from "./PeerFailure.ts"
export { layer, NotAnnounced, type Options, type Peer, PeerNetwork } from "./PeerNetwork.ts"

/** Marks a procedure as safe to run twice, so that it is retried on another member if the connection drops. Default:
 * false. */
export const Idempotent: Context.Reference<boolean> = Context.Reference<boolean>("shoal/peers/Idempotent", {
  defaultValue: () => false
})

/** The member that made the current call, or `None` outside a `layerServer` handler. */
export const caller: Effect.Effect<Option.Option<{ readonly id: MemberId; readonly bootId: BootId }>> = Effect.map(
  Effect.serviceOption(PeerServer.Caller),
  Option.map(({ bootId, id }) => ({ id: id as MemberId, bootId }))
)

/** Options for `layerServer`. */
export interface ServerOptions {
  /** How long to wait for running calls and streams when the layer closes, before interrupting them. Default: 5
   * seconds. If the server runs as part of a leader's work, the default is 0, because it must stop as soon as the
   * leader's term ends. */
  readonly drainTimeout?: Duration.Input | undefined
}

/** Serves the procedures of `group` to all members under the name `service`. Closing the layer stops advertising the
 * service, then lets running calls finish. If a calling member is declared dead, its running calls are interrupted. */
export const layerServer = <Rpcs extends Rpc.Any>(
  service: string,
  group: RpcGroup.RpcGroup<Rpcs>,
  options: ServerOptions = {}
): Layer.Layer<
  never,
  NotAnnounced,
  PeerNetwork | Rpc.ToHandler<Rpcs> | Rpc.Middleware<Rpcs> | Rpc.ServicesServer<Rpcs>
> =>
  Layer.effectDiscard(Effect.gen(function*() {
    const { serve } = yield* PeerNetwork
    const disableTracing = !(yield* Peers.traced)
    const drainTimeout = Duration.toMillis(options.drainTimeout ?? (yield* DrainTimeout))
    const open = Effect.fnUntraced(function*(sockets: PeerServer.Sockets) {
      const idle: Array<Effect.Effect<void>> = []
      for (const { serialization, server } of sockets) {
        const protocol = Effect.map(RpcServer.makeProtocolSocketServer, (plain) => {
          const drain = Drain.make(plain)
          idle.push(drain.idle)
          return drain.protocol
        })
        yield* Layer.build(Layer.fresh(
          RpcServer.layer(group, { disableFatalDefects: true, disableTracing }).pipe(
            Layer.provide(Layer.effect(RpcServer.Protocol, protocol)),
            Layer.provide(Layer.succeed(SocketServer.SocketServer, server)),
            Layer.provide(serialization)
          )
        ))
      }
      if (drainTimeout > 0) yield* Effect.addFinalizer(() => Effect.timeoutOption(Effect.all(idle), drainTimeout))
    })
    yield* serve({ service, schema: SchemaDigest.digest(group), open })
  }))

/** Options for `client` and `router`. */
export interface ClientOptions {
  /** Filters servers, for example by tag. Default: all members that offer the service, including this one. */
  readonly where?: ((peer: Peer) => boolean) | undefined
}

/** Creates a client that sends each call to a random member offering `service`, preferring members whose schemas match
 * the client's. The client tracks membership changes automatically.
 *
 * @example
 * const Squares = RpcGroup.make(Rpc.make("Square", { payload: { n: Schema.Finite }, success: Schema.Finite }))
 * const nine = Effect.gen(function*() {
 *   const squares = yield* PeerRpc.client("squares", Squares, { where: ({ tags }) => tags["zone"] === "eu" })
 *   return yield* squares.Square({ n: 3 })
 * }) */
export const client = Effect.fnUntraced(function*<Rpcs extends Rpc.Any>(
  service: string,
  group: RpcGroup.RpcGroup<Rpcs>,
  options: ClientOptions = {}
): Effect.fn.Return<
  RpcClient.RpcClient<Rpcs, Failure>,
  never,
  PeerNetwork | Rpc.MiddlewareClient<Rpcs> | Scope.Scope
> {
  const { clientFor, schema, servers } = yield* connect(service, group, options)
  return clientFor(Effect.map(
    Effect.flatMap(servers, Random.shuffle),
    (shuffled) => shuffled.sort((a, b) => Number(b.schema === schema) - Number(a.schema === schema))
  ))
})

/** Options for `router`. */
export interface RouterOptions extends ClientOptions {
  /** The behavior of a `forKey` stream once its key has a new owner. `fail` ends it with `PeerLost`, so that a subscription can
   * follow its key with `Stream.retry`. `continue` lets it finish on the former owner, as does the default, which also
   * logs a warning. */
  readonly onKeyMoved?: "fail" | "continue" | undefined
}

/** One server's outcome in `Router.all`. */
export interface Reply<A, E> {
  readonly peer: Peer
  readonly result: Result.Result<A, E>
}

/** Directs calls to particular servers of a service. */
export interface Router<Rpcs extends Rpc.Any> {
  /** Returns a client that sends each call to the current owner of `key` on a hash ring. Calls never fall back to
   * another server. If the owner is unreachable, they fail with `NoPeer` until it recovers or is declared dead. */
  readonly forKey: (key: string) => RpcClient.RpcClient<Rpcs, Failure>
  /** Calls all servers, with at most 64 calls in flight. Returns a result or an error for each server. */
  readonly all: <A, E, R>(
    call: (client: RpcClient.RpcClient<Rpcs, Failure>, peer: Peer) => Effect.Effect<A, E, R>
  ) => Effect.Effect<ReadonlyArray<Reply<A, E>>, never, R>
}

/** A `Router` that also exposes which member serves a call. */
export interface MemberRouter<Rpcs extends Rpc.Any> extends Router<Rpcs> {
  /** The member that `forKey` currently calls for `key`, or `None` if no member offers the service. It is computed
   * locally, without a call. */
  readonly ownerOf: (key: string) => Effect.Effect<Option.Option<Peer>>
  /** Returns a client that calls only the member `id`. Calls fail with `NoPeer` if it does not offer the service. */
  readonly forMember: (id: string) => RpcClient.RpcClient<Rpcs, Failure>
}

/** Creates a router for the members that serve `service`. Two members pick the same owner for a key as long as they see
 * the same set of servers.
 *
 * @example
 * const Limits = RpcGroup.make(Rpc.make("Take", { payload: { user: Schema.String }, success: Schema.Boolean }))
 * const isAllowed = Effect.fn(function*(user: string) {
 *   const limits = yield* PeerRpc.router("limits", Limits)
 *   return yield* limits.forKey(user).Take({ user })
 * }) */
export const router = Effect.fnUntraced(function*<Rpcs extends Rpc.Any>(
  service: string,
  group: RpcGroup.RpcGroup<Rpcs>,
  options: RouterOptions = {}
): Effect.fn.Return<MemberRouter<Rpcs>, never, PeerNetwork | Rpc.MiddlewareClient<Rpcs> | Scope.Scope> {
  const { clientFor, servers } = yield* connect(service, group, options)
  const ownerOf = KeyRing.make()
  const ownership = { changes: (yield* PeerNetwork).changes, onKeyMoved: options.onKeyMoved, hasWarned: false }
  return {
    forKey: (key) => clientFor(Effect.map(servers, (all) => Arr.fromNullishOr(ownerOf(all, key))), ownership),
    ownerOf: (key) => Effect.map(servers, (all) => Option.fromUndefinedOr(ownerOf(all, key)?.peer)),
    forMember: (id) => clientFor(Effect.map(servers, (all) => all.filter(({ peer }) => peer.id === id))),
    all: (call) => {
      const reply = (server: Server) =>
        call(clientFor(Effect.succeed([server])), server.peer).pipe(
          Effect.result,
          Effect.map((result) => ({ peer: server.peer, result }))
        )
      return Effect.flatMap(servers, (all) => Effect.forEach(all, reply, { concurrency: 64 }))
    }
  }
})

/** Emits the list of live members that match `where`, and emits again whenever those members, their tags or their
 * services change. A slow reader skips to the latest list. */
export const watchPeers = (
  where: (peer: Peer) => boolean = () => true
): Stream.Stream<ReadonlyArray<Peer>, never, PeerNetwork> =>
  Stream.unwrap(PeerNetwork.useSync(({ changes }) => changes)).pipe(
    Stream.map((peers) => peers.filter(where)),
    Stream.changes
  )

/** Does the setup for an RPC group once, so that `clientFor` can cheaply create a client for any list of servers. */
const connect = Effect.fnUntraced(function*<Rpcs extends Rpc.Any>(
  service: string,
  group: RpcGroup.RpcGroup<Rpcs>,
  { where = () => true }: ClientOptions
) {
  const network = yield* PeerNetwork
  const clients = yield* Effect.provideService(Peers.clientsOf(group), Peers.Peers, network.connections)
  const schema = SchemaDigest.digest(group)
  const servers = Effect.map(network.servers(service), (all) => all.filter(({ peer }) => where(peer)))
  const announced = Effect.map(network.peers, (peers) => [...new Set(peers.flatMap(({ serves }) => serves))].sort())
  const peerOf = ({ peer: { bootId, id }, rpc }: Server): Peers.Peer => ({ id, bootId, rpc, service })
  const procedures = Array.from(group.requests.values(), (rpc: Rpc.Any) => {
    const { _tag: procedure, annotations, successSchema } = rpc as Rpc.AnyWithProps
    const methodOf = (client: unknown) => (client as Record<string, Failover.Method>)[procedure] ?? neverMade
    const attempt: Failover.Attempt = {
      connect: (server) => Effect.map(clients.connect(peerOf(server)), methodOf),
      call: (server, use) => clients.call(peerOf(server), (client) => use(methodOf(client)))
    }
    const target = { service, procedure, schema, isIdempotent: Context.get(annotations, Idempotent) }
    return {
      target,
      attempt,
      make: RpcSchema.isStreamSchema(successSchema) ? Failover.makeStreaming : Failover.makeUnary
    }
  })
  const clientFor = (candidates: Effect.Effect<ReadonlyArray<Server>>, ownership?: Failover.Ownership) => {
    const calls: Record<string, unknown> = {}
    for (const { attempt, make, target } of procedures) {
      calls[target.procedure] = make({ target, candidates, attempt, announced, ownership })
    }
    return calls as RpcClient.RpcClient<Rpcs, Failure>
  }
  return { clientFor, schema, servers }
})

const neverMade: Failover.Method = () => Effect.die("the RPC group has no such procedure")
