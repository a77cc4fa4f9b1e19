/** Accepts peer connections, performs the handshake, and hands each connection to the RPC server for its service and
 * serialization. Invalid or slow handshakes are rejected and counted. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import * as NetAddress from "effect/net/NetAddress"
import type * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as Socket from "effect/socket/Socket"
import * as SocketServer from "effect/socket/SocketServer"
import { LogThrottle } from "../actor/LogThrottle.ts"
import { monotonicTime } from "../actor/MonotonicClock.ts"
import * as PeerTimeout from "../actor/PeerTimeout.ts"
import * as LibraryLog from "../membership/LibraryLog.ts"
import { formatAddress, Transport, type TransportError } from "../membership/Transport.ts"
import type { Address } from "../swim/Member.ts"
import * as Hello from "./Hello.ts"
import * as Peers from "./Peers.ts"

/** The peer that made the current call. Available in every RPC handler. */
export class Caller extends Context.Service<Caller, {
  readonly id: string
  readonly bootId: number
  readonly epoch: number
}>()("shoal/peers/Caller") {}

/** One socket server per serialization. Each server receives the connections that negotiated its serialization. */
export type Sockets = ReadonlyArray<{
  readonly server: SocketServer.SocketServer["Service"]
  readonly serialization: Layer.Layer<RpcSerialization.RpcSerialization>
}>

export class PeerServer extends Context.Service<PeerServer, {
  readonly address: Address
  /** The sockets for control plane RPCs. */
  readonly sockets: Sockets
  /** Returns the sockets for an application service. */
  readonly socketsOf: (service: string) => Sockets
}>()("shoal/peers/PeerServer") {}

export const rejected = Metric.counter("shoal_peer_rejected_total", {
  description: "Peer connections rejected during the handshake, by reason",
  incremental: true
})

/** The maximum number of concurrent connections. */
const limit = 4096
/** The share of `limit` available to application services. The rest is reserved for the control plane. */
const serviceLimit = 3072
const helloTimeout = "2 seconds"

const closedEarly = "closed before its hello"
const starting = "not serving yet"
const notServed = "service not served"

/** The reasons that may be used as metric labels. Peers can send arbitrary reasons, so any reason that is not listed
 * here is counted as "other". */
const knownReasons = new Set([
  "too many connections",
  closedEarly,
  "no hello in time",
  starting,
  "not a shoal peer",
  "hello too large",
  "malformed hello",
  "other cluster label",
  "no common protocol version",
  "no common serialization",
  notServed,
  "expected a control connection"
])
const maxReason = 100

const toReasonLabel = (reason: string): string => {
  const [name = ""] = reason.split(":", 1)
  return knownReasons.has(name) ? name : "other"
}

type Handler = (socket: Socket.Socket) => Effect.Effect<void>

const keyOf = (service: string | undefined, serialization: string): string =>
  service === undefined ? serialization : `${serialization} ${service}`

interface Accepted {
  readonly handlers: Map<string, Handler>
  /** The number of open connections to application services. */
  services: number
}

export const layer = (options: {
  readonly self: Peers.Self
  readonly bind: Address
}): Layer.Layer<PeerServer, TransportError, Transport> =>
  Layer.effect(
    PeerServer,
    Effect.gen(function*() {
      const transport = yield* Transport
      const listener = yield* transport.listen(options.bind, { unhurried: true })
      const accepted: Accepted = { handlers: new Map(), services: 0 }
      const level = yield* LibraryLog.Level
      let open = 0
      const throttle = new LogThrottle()
      const refuse = (reason: string, remote: Address) =>
        Effect.gen(function*() {
          yield* Metric.update(Metric.withAttributes(rejected, { reason: toReasonLabel(reason) }), 1)
          // Neither case needs a warning: port probes send no hello, and peers that connect during startup will retry.
          if (reason === closedEarly || reason === starting) return
          if (!throttle.due(remote.host, yield* monotonicTime)) return
          yield* Effect.annotateLogs(LibraryLog.at(level, Effect.logWarning("refused a peer connection")), {
            reason: reason.slice(0, maxReason),
            from: formatAddress(remote)
          })
        })
      const serve = Effect.fnUntraced(function*(socket: Socket.Socket, remote: Address) {
        if (open >= limit) return yield* refuse("too many connections", remote)
        open++
        yield* handshake(options.self, accepted, socket).pipe(
          Effect.catchTags({
            HelloRejected: (error) => refuse(error.reason, remote),
            SocketError: () => refuse(closedEarly, remote)
          }),
          Effect.scoped,
          Effect.ensuring(Effect.sync(() => open--))
        )
      })
      yield* Effect.forkScoped(Effect.orDie(listener.run(serve)))
      const supported = yield* Peers.serializations
      const address = NetAddress.inetAddressFromIpStringUnsafe(listener.address.host, listener.address.port)
      const socketsOf = (service?: string): Sockets =>
        supported.map(({ layer, name }) => ({
          serialization: layer,
          server: SocketServer.SocketServer.of({
            address,
            run: (handler) => runHandler(accepted.handlers, keyOf(service, name), handler)
          })
        }))
      return PeerServer.of({ address: listener.address, sockets: socketsOf(), socketsOf })
    })
  )

const handshake = Effect.fnUntraced(function*(self: Peers.Self, accepted: Accepted, socket: Socket.Socket) {
  const { handlers } = accepted
  const reader = yield* socket.reader
  const writer = yield* socket.writer
  const { hello, pull } = yield* PeerTimeout.orElse(Peers.readHello(reader.pull), {
    duration: helloTimeout,
    orElse: () => Effect.fail(new Peers.HelloRejected({ reason: "no hello in time" }))
  })
  const { service } = hello
  const own = yield* Peers.ownHello(self, "control", service)
  const chosen = hello.serializations.find((name) => handlers.has(keyOf(service, name)))
  const handler = chosen === undefined ? undefined : handlers.get(keyOf(service, chosen))
  const missing = service === undefined ? starting : notServed
  const full = service !== undefined && accepted.services >= serviceLimit ? "too many connections" : undefined
  const refused = Hello.refusal(own, hello) ?? full ?? (handler === undefined ? missing : undefined)
  if (refused !== undefined || handler === undefined || chosen === undefined) {
    yield* writer.write(Hello.toBytes({ ...own, refused: refused ?? missing }))
    return yield* new Peers.HelloRejected({ reason: refused ?? missing })
  }
  yield* writer.write(Hello.toBytes({ ...own, serializations: [chosen] }))
  const established = Socket.make({
    reader: Effect.succeed({ pull, upgrade: reader.upgrade }),
    writer: Effect.succeed(writer)
  })
  const serving = Effect.provideService(handler(established), Caller, {
    id: hello.id,
    bootId: hello.bootId,
    epoch: hello.epoch
  })
  if (service === undefined) return yield* serving
  accepted.services++
  yield* Effect.ensuring(serving, Effect.sync(() => accepted.services--))
})

/** Registers the connection handler for one serialization until interrupted. */
const runHandler = Effect.fnUntraced(function*<R, E, A>(
  handlers: Map<string, Handler>,
  key: string,
  handler: (socket: Socket.Socket) => Effect.Effect<A, E, R>
): Effect.fn.Return<never, SocketServer.SocketServerError, R> {
  const context = yield* Effect.context<R>()
  const served: Handler = (socket) =>
    Effect.contextWith((own: Context.Context<never>) =>
      handler(socket).pipe(
        Effect.ignoreCause({ log: "Debug", message: "peer connection failed with an internal error" }),
        Effect.provideContext(Context.merge(context, own))
      )
    )
  handlers.set(key, served)
  return yield* Effect.ensuring(Effect.never, Effect.sync(() => handlers.delete(key)))
})
