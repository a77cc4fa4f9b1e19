/** A fast path for heartbeats. If a heartbeat is identical to the previous one, the master sends a bare `Pong` instead,
 * which needs no acknowledgment.
 *
 * A witness opts in by setting `brief` when it subscribes. If either side does not support the fast path, the master
 * sends full heartbeats. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as RpcMessage from "effect/rpc/RpcMessage"
import type * as RpcServer from "effect/rpc/RpcServer"
import type * as Scope from "effect/Scope"
import { Caller } from "../../peers/PeerServer.ts"

/** Maps each caller to an effect that sends it a `Pong`. */
const pongSenders = new WeakMap<Caller["Service"], Effect.Effect<void>>()

/** Adds support for brief heartbeats to a server protocol. */
export const withBriefHeartbeats = (protocol: RpcServer.Protocol["Service"]): RpcServer.Protocol["Service"] => ({
  ...protocol,
  run: (serve) =>
    protocol.run((client, request) => {
      if (request._tag !== "Request" || request.tag !== "ClusterBeat") return serve(client, request)
      return Effect.contextWith((context: Context.Context<never>) => {
        const caller = Context.getOrUndefined(context, Caller)
        if (caller !== undefined) pongSenders.set(caller, protocol.send(client, RpcMessage.constPong))
        return serve(client, request)
      })
    })
})

export class Listeners {
  private readonly all = new Set<{ readonly send: Effect.Effect<void>; busy: boolean }>()

  /** Sends brief heartbeats to a peer until the scope closes. Returns false if the connection does not support them. */
  readonly add = (caller: Caller["Service"] | undefined): Effect.Effect<boolean, never, Scope.Scope> =>
    Effect.suspend(() => {
      const send = caller === undefined ? undefined : pongSenders.get(caller)
      if (send === undefined) return Effect.succeed(false)
      const listener = { send, busy: false }
      this.all.add(listener)
      return Effect.as(Effect.addFinalizer(() => Effect.sync(() => this.all.delete(listener))), true)
    })

  /** Sends a heartbeat to each peer, unless the previous send is still pending. */
  readonly repeat: Effect.Effect<void> = Effect.contextWith((context: Context.Context<never>) =>
    Effect.sync(() => {
      const fork = Effect.runForkWith(context)
      for (const listener of this.all) {
        if (listener.busy) continue
        listener.busy = true
        fork(listener.send).addObserver(() => {
          listener.busy = false
        })
      }
    })
  )
}
