/** Contacts every node of a cluster without starving this node's other work.
 *
 * Most of these calls need a new connection. Many handshakes in one turn of the event loop would delay a new master's
 * heartbeats and probes, and the other nodes would suspect it. Calls therefore start one per turn, which also slows
 * them down on an overloaded machine. */
import * as Effect from "effect/Effect"
import * as Semaphore from "effect/Semaphore"

export const concurrency = 16

/** The first `concurrency` calls start at once, so list the nodes that are already connected first. */
export const forEach = <A>(nodes: ReadonlyArray<A>, call: (node: A) => Effect.Effect<void>): Effect.Effect<void> => {
  const nextTurn = Semaphore.makeUnsafe(1).withPermit(Effect.sleep("1 millis"))
  return Effect.forEach(
    nodes,
    (node, index) => index < concurrency ? call(node) : Effect.flatMap(nextTurn, () => call(node)),
    { concurrency, discard: true }
  )
}
