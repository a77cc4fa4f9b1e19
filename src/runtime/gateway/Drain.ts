/** Shuts a gateway down gracefully.
 *
 * First, the gateway tells its peers to stop forwarding calls. It keeps serving clients a little longer, with
 * `Connection: close`, to give load balancers time to notice the shutdown. Finally, it closes the listener and waits
 * for in-flight calls to finish or time out.
 *
 * Invariants: F3 (no accepted call is lost). */
import * as Clock from "../../os/Clock.ts"
import * as Lifecycle from "../../platform/functions/Lifecycle.ts"
import type { Dispatcher } from "./dispatch/Dispatcher.ts"
import type { PeerListener } from "./forward/PeerListener.ts"
import type { PeerPool } from "./forward/PeerPool.ts"
import type { ConnectionLimit } from "./http/ConnectionLimit.ts"
import { advertisedKeepAliveMs } from "./http/HttpServer.ts"
import type { Listeners } from "./http/Listeners.ts"
import type { Log } from "./Log.ts"

/** How long to wait for peers to confirm that they have stopped forwarding. */
export const announceMs = 2000
/** Grace period for idle connections. Their clients never saw `Connection: close` and may be about to reuse them. */
const idleMs = 1000
/** Grace period for idle connections after another process has taken over the socket. It is longer than the advertised
 * keep-alive timeout, so clients stop reusing a connection before it is closed. */
const handoverIdleMs = 2 * advertisedKeepAliveMs
/** How long to wait for pinned instances to exit, so that their next node can start them. The node would wait for their
 * exit anyway. */
const vacateMs = Lifecycle.maxGraceMs + 5000
/** How long clients have to read their responses after the last call ends. */
export const responsesMs = 30_000
const pollMs = 20

export interface Parts extends Clock.Clock {
  readonly listeners: Listeners
  readonly dispatcher: Dispatcher
  readonly peers: PeerPool
  readonly listener: PeerListener
  readonly connectionLimit: ConnectionLimit
  readonly log: Log
}

export const run = async (parts: Parts, lingerMs: number): Promise<void> => {
  const { connectionLimit, listeners, peers, dispatcher } = parts
  dispatcher.draining = true
  await peers.announceLeave(announceMs)
  // This closes no connections. It only starts measuring how long each has been idle.
  connectionLimit.closeIdle(Infinity)
  await linger(parts, lingerMs)
  listeners.stop()
  if (dispatcher.calls.size > 0) logInFlight(parts)
  const connections = dispatcher.connections.size
  if (connections > 0) {
    parts.log({ level: "info", message: "draining; waiting for open connections to close", fields: { connections } })
  }
  // On a shared socket, new connections stay queued for the next process.
  const sharedMs = listeners.isYielded ? handoverIdleMs : idleMs
  await awaitResponses(parts, listeners.isShared ? sharedMs : Math.min(lingerMs, idleMs))
  dispatcher.sweep()
  await Promise.race([dispatcher.moves.awaitVacated(), Clock.sleep(parts, vacateMs, { ref: false })])
}

/** Keeps serving for `lingerMs`. If another process has taken over the socket, stops as soon as the last client
 * disconnects. */
const linger = async (parts: Parts, lingerMs: number): Promise<void> => {
  const { connectionLimit, listeners, now } = parts
  if (!listeners.isYielded) return lingerMs > 0 ? Clock.sleep(parts, lingerMs) : undefined
  const until = now() + lingerMs
  while (connectionLimit.clients > 0 && now() < until) await Clock.sleep(parts, pollMs)
}

const logInFlight = ({ log, now, dispatcher }: Parts): void => {
  let last = 0
  dispatcher.calls.forEach(({ deadline }) => {
    last = Math.max(last, deadline)
  })
  const fields = { calls: dispatcher.calls.size, withinSeconds: Math.max(0, Math.ceil((last - now()) / 1000)) }
  log({ level: "info", message: "draining; waiting for in-flight calls to finish", fields })
}

/** Resolves once all responses to clients and peers have been sent. */
const awaitResponses = async (parts: Parts, idle: number): Promise<void> => {
  const { connectionLimit, dispatcher, listener, now } = parts
  let until = now() + responsesMs
  for (;;) {
    const clients = connectionLimit.closeIdle(idle)
    if (dispatcher.calls.size + dispatcher.uploads.size + dispatcher.connections.size > 0) until = now() + responsesMs
    else if ((clients === 0 && listener.inflight === 0) || now() > until) return
    await Clock.sleep(parts, pollMs)
  }
}
