/** Serves an RPC group on the node's control port, with one server per serialization format. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Rpc from "effect/rpc/Rpc"
import type * as RpcGroup from "effect/rpc/RpcGroup"
import * as RpcServer from "effect/rpc/RpcServer"
import * as SocketServer from "effect/socket/SocketServer"
import * as Peers from "../peers/Peers.ts"
import * as PeerServer from "../peers/PeerServer.ts"
import * as ClusterServer from "./ClusterServer.ts"

export const layer = <Rpcs extends Rpc.Any, A, E, R>(group: RpcGroup.RpcGroup<Rpcs>, handlers: Layer.Layer<A, E, R>) =>
  Layer.effectDiscard(Effect.gen(function*() {
    const { sockets } = yield* PeerServer.PeerServer
    const disableTracing = !(yield* Peers.traced)
    for (const { serialization, server } of sockets) {
      yield* Layer.build(Layer.fresh(
        RpcServer.layer(group, { disableFatalDefects: true, disableTracing }).pipe(
          Layer.provide(handlers),
          Layer.provide(ClusterServer.layerProtocol),
          Layer.provide([Layer.succeed(SocketServer.SocketServer, server), serialization])
        )
      ))
    }
  }))
