/** Tracks the calls that a service is handling, so that they can finish before the service closes. */
import * as Effect from "effect/Effect"
import type * as RpcServer from "effect/rpc/RpcServer"

type Protocol = RpcServer.Protocol["Service"]

/** How long a service must go without calls to count as idle. Callers keep sending until gossip tells them that the
 * service is closing, so this is longer than a LAN gossip round. */
const quietPeriod = "250 millis"

export interface Drain {
  /** The protocol to run the server on. */
  readonly protocol: Protocol
  /** Completes when no client is connected, or no call has been running for `quietPeriod`. */
  readonly idle: Effect.Effect<void>
}

export const make = (protocol: Protocol): Drain => {
  /** Unanswered request IDs by client. */
  const pending = new Map<number, Set<string>>()
  let responses = 0
  const countClients = Effect.map(protocol.clientIds, (connected) => {
    for (const client of pending.keys()) if (!connected.has(client)) pending.delete(client)
    return connected.size
  })
  return {
    protocol: {
      ...protocol,
      run: (handle) =>
        protocol.run((client, message) => {
          if (message._tag !== "Request") return handle(client, message)
          const requests = pending.get(client)
          pending.set(client, (requests ?? new Set<string>()).add(String(message.id)))
          const handling = handle(client, message)
          return requests === undefined ? Effect.andThen(countClients, handling) : handling
        }),
      send: (client, response, transferables) => {
        const sending = protocol.send(client, response, transferables)
        if (response._tag !== "Exit") return sending
        return Effect.map(sending, () => {
          pending.get(client)?.delete(String(response.requestId))
          responses++
        })
      }
    },
    idle: Effect.gen(function*() {
      while ((yield* countClients) > 0) {
        const before = responses
        yield* Effect.sleep(quietPeriod)
        if (responses === before && [...pending.values()].every(({ size }) => size === 0)) return
      }
    })
  }
}
