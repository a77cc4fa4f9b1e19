/** Tracks the incoming connections to a member's services.
 *
 * If a caller's machine goes down, its connection is never closed, and the handlers of its calls could run forever.
 * Closing the connection from this side interrupts those handlers. `PeerServer` limits the number of connections. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { Change } from "../membership/Changes.ts"
import type { BootId } from "../swim/Member.ts"
import * as PeerServer from "./PeerServer.ts"

interface Connection {
  readonly service: string
  readonly caller: BootId | undefined
  readonly closed: Deferred.Deferred<void>
}

export class Callers {
  private readonly connections = new Set<Connection>()

  /** Registers every connection that `sockets` accept. */
  track(service: string, sockets: PeerServer.Sockets): PeerServer.Sockets {
    return sockets.map(({ serialization, server }) => ({
      serialization,
      server: { ...server, run: (handler) => server.run((socket) => this.serve(service, handler(socket))) }
    }))
  }

  /** Disconnects callers that have failed. A caller that left gracefully stays connected, because it may still be
   * finishing its calls. */
  apply(change: Change): void {
    if (this.connections.size === 0) return
    const gone = new Set(goneIn(change))
    if (gone.size > 0) this.close(({ caller }) => caller !== undefined && gone.has(caller))
  }

  /** Disconnects the callers of a service that has closed, so that they reconnect if the service reopens. */
  closeService(name: string): void {
    this.close(({ service }) => service === name)
  }

  private close(matches: (connection: Connection) => boolean): void {
    for (const connection of this.connections) {
      if (matches(connection)) Deferred.doneUnsafe(connection.closed, Effect.void)
    }
  }

  private serve<A, E, R>(service: string, handler: Effect.Effect<A, E, R>): Effect.Effect<unknown, E, R> {
    return Effect.acquireUseRelease(
      Effect.map(Effect.serviceOption(PeerServer.Caller), (caller) => {
        const connection = {
          service,
          caller: Option.getOrUndefined(caller)?.bootId,
          closed: Deferred.makeUnsafe<void>()
        }
        this.connections.add(connection)
        return connection
      }),
      ({ closed }) => Effect.raceFirst(handler, Deferred.await(closed)),
      (connection) => Effect.sync(() => this.connections.delete(connection))
    )
  }
}

const goneIn = (change: Change): ReadonlyArray<BootId> => {
  if (change._tag === "Snapshot") {
    return change.members.flatMap(({ bootId, status }) => status === "dead" ? [bootId] : [])
  }
  if (change._tag === "Replaced") return change.previous.status === "left" ? [] : [change.previous.bootId]
  return change._tag === "Failed" || change._tag === "Forgotten" ? [change.member.bootId] : []
}
