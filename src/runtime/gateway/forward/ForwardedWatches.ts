/** Keeps a watch on another node from delaying the drain of its visitor's node. That instance is not draining, so its
 * watch would not end. Only its own node knows whether it has any, so that node closes the stream when it is asked. */
import type { Call } from "../dispatch/Call.ts"
import type { CallLifecycle } from "../dispatch/CallLifecycle.ts"
import type { PeerPool } from "./PeerPool.ts"

const listSubscriptions = ({ calls, connections }: CallLifecycle): ReadonlyArray<Call> => {
  const found: Array<Call> = []
  const collect = (call: Call): boolean =>
    call.pool.manifest.options?.kv !== undefined && call.isSubscription && found.push(call) > 0
  calls.forEach(collect)
  connections.forEach(collect)
  return found
}

/** Call it repeatedly during a drain, because clients reconnect until the listeners close. */
export const request = (dispatcher: CallLifecycle, peers: Pick<PeerPool, "announceDrain">): void => {
  for (const id of new Set(listSubscriptions(dispatcher).flatMap(({ node }) => node ?? []))) peers.announceDrain(id)
}

/** Closes the subscriptions that a draining peer has forwarded to instances with watches. */
export const close = (dispatcher: CallLifecycle, peer: string): void => {
  for (const call of listSubscriptions(dispatcher)) {
    const isWatching = call.slot?.instance.watches?.isActive === true
    if (isWatching && call.info.path.at(-1) === peer) dispatcher.fail(call, "draining", { begun: true })
  }
}
