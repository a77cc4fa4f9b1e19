/** Heartbeats that repeat the one before: a message without request, fiber or acknowledgement.
 *
 * Job: a master says by `ClusterBeat` what its witnesses have to know, and again when that changes. In between it sends them a `Pong`,
 * which the RPC library reads as a sign of life and nothing else. A witness asks for that with `brief`; one that does not, or a
 * master that does not know it, uses whole beats.
 * Boundary: when a master beats is decided in `Election`; what its silence means as well. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as RpcMessage from "effect/rpc/RpcMessage"
import type * as RpcServer from "effect/rpc/RpcServer"
import type * as Scope from "effect/Scope"
import { Caller } from "../peers/PeerServer.ts"

/** By the peer of a connection: sends it a `Pong`. */
const ways = new WeakMap<Caller["Service"], Effect.Effect<void>>()

/** The protocol of an RPC server, on which beats can be repeated. */
export const repeating = (protocol: RpcServer.Protocol["Service"]): RpcServer.Protocol["Service"] => ({
  ...protocol,
  run: (serve) =>
    protocol.run((client, request) => {
      if (request._tag !== "Request" || request.tag !== "ClusterBeat") return serve(client, request)
      return Effect.contextWith((context: Context.Context<never>) => {
        const caller = Context.getOrUndefined(context, Caller)
        if (caller !== undefined) ways.set(caller, protocol.send(client, RpcMessage.constPong))
        return serve(client, request)
      })
    })
})

export class Listeners {
  private readonly all = new Set<{ readonly send: Effect.Effect<void>; busy: boolean }>()

  /** Repeats beats to a peer as long as the scope lasts; false when its connection has no way for that. */
  readonly add = (caller: Caller["Service"] | undefined): Effect.Effect<boolean, never, Scope.Scope> =>
    Effect.suspend(() => {
      const send = caller === undefined ? undefined : ways.get(caller)
      if (send === undefined) return Effect.succeed(false)
      const listener = { send, busy: false }
      this.all.add(listener)
      return Effect.as(Effect.addFinalizer(() => Effect.sync(() => this.all.delete(listener))), true)
    })

  /** To a peer that has not taken the last one yet nothing is sent. */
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
