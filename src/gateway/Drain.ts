/** How a gateway ends without losing a call.
 *
 * The other gateways are asked to send no more; clients are served for another moment, each answer ending its connection, so
 * that load balancers and clients notice; then the listener closes and what was accepted is finished. Every call has its time
 * limit, so the longest of them bounds how long that takes.
 * Boundary: when a node leaves, and what comes before and after, is `Node`'s business.
 * Invariants: F3. */
import type { Dispatcher } from "./dispatch/Dispatcher.ts"
import type { Prewarm } from "./dispatch/Prewarm.ts"
import type { PeerListener } from "./forward/PeerListener.ts"
import type { PeerPool } from "./forward/PeerPool.ts"
import type { Log } from "./Gateway.ts"
import type { ConnectionLimit } from "./http/ConnectionLimit.ts"
import { toldMs } from "./http/HttpServer.ts"
import type { Listeners } from "./http/Listeners.ts"

/** For all other nodes to confirm that they send no more calls, milliseconds. */
export const goodbyeMs = 2000
/** A client may be about to ask again on a connection that was not told to end: when its last answer began, the node served. */
const idleMs = 1000
/** Where another process serves new clients there is no hurry: a client may take a connection for its next request that it has not used for
 * as long as it was told. */
const restMs = 2 * toldMs
/** For functions to become warm on the nodes that take this one's place, milliseconds. */
const warmMs = 5000
/** For clients to take the rest of their answers, once no function runs. */
export const answersMs = 30_000
const pollMs = 20

export interface Parts {
  readonly listeners: Listeners
  readonly placement: Dispatcher
  readonly peers: PeerPool
  readonly listener: PeerListener
  readonly admission: ConnectionLimit
  readonly warming: Prewarm
  readonly now: () => number
  readonly log: Log
}

const pause = (millis: number): Promise<void> => new Promise((done) => setTimeout(done, millis))

export const run = async (parts: Parts, lingerMs: number): Promise<void> => {
  const { admission, listeners, peers, placement } = parts
  await Promise.race([parts.warming.idle, pause(warmMs)])
  placement.draining = true
  await peers.takeLeave(goodbyeMs)
  // From here on the idle ones are known.
  admission.closeIdle(Infinity)
  await linger(parts, lingerMs)
  listeners.stop()
  if (placement.calls.size > 0) tell(parts)
  // What is not accepted here waits for the others that hold the socket, and need not notice that the node leaves.
  const sharedMs = listeners.isYielded ? restMs : idleMs
  await finished(parts, listeners.isShared ? sharedMs : Math.min(lingerMs, idleMs))
}

/** Where another process serves new clients, only those that are here have to notice. */
const linger = async ({ admission, listeners, now }: Parts, lingerMs: number): Promise<void> => {
  if (!listeners.isYielded) return lingerMs > 0 ? pause(lingerMs) : undefined
  const until = now() + lingerMs
  while (admission.clients > 0 && now() < until) await pause(pollMs)
}

const tell = ({ log, now, placement }: Parts): void => {
  let last = 0
  placement.calls.forEach(({ deadline }) => {
    last = Math.max(last, deadline)
  })
  const fields = { calls: placement.calls.size, withinSeconds: Math.max(0, Math.ceil((last - now()) / 1000)) }
  log({ level: "info", message: "accepting no more calls; finishing those in progress", fields })
}

/** When nothing is on its way to a client or to another node. */
const finished = async ({ admission, listener, now, placement }: Parts, idle: number): Promise<void> => {
  let until = now() + answersMs
  for (;;) {
    const clients = admission.closeIdle(idle)
    if (placement.calls.size > 0) until = now() + answersMs
    else if ((clients === 0 && listener.inflight === 0) || now() > until) return
    await pause(pollMs)
  }
}
