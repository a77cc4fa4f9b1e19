/** Caches an RPC client per peer, because acquiring a connection adds about 50% to the cost of a call.
 *
 * Entries expire after `holdFor`. Expiry releases the connection, but `Peers` keeps it open for much longer, so a short
 * call that is still running is not cut off. A long-running call must acquire the connection in its own scope. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import type { BootId } from "../swim/Member.ts"
import type * as Peers from "./Peers.ts"

/** Must be well below the idle timeout in `Peers`. */
const holdFor = "20 seconds"
/** How long to wait before cleaning up a closed connection. The node may be busy with a failover at that moment. */
const closeAfter = "1 second"

export type Connection = Pick<Peers.Connection, "closed" | "isClosed">

export interface CachedClient<Client> {
  readonly client: Client
  readonly connection: Connection
}

export interface ClientCache<Client> {
  /** Returns the cached client if its connection is still open. */
  readonly find: (peer: Peers.Peer) => CachedClient<Client> | undefined
  readonly take: (peer: Peers.Peer) => Effect.Effect<CachedClient<Client>, Peers.PeerUnavailable>
}

export const make = Effect.fnUntraced(function*<Client>(
  connect: (peer: Peers.Peer) => Effect.Effect<Connection, Peers.PeerUnavailable, Scope.Scope>,
  clientOf: (peer: Peers.Peer) => Effect.Effect<Client, Peers.PeerUnavailable, Scope.Scope>
) {
  const scope = yield* Effect.scope
  const all = new Map<BootId, CachedClient<Client>>()
  const find = ({ bootId }: Peers.Peer): CachedClient<Client> | undefined => {
    const held = all.get(bootId)
    return held === undefined || held.connection.isClosed() ? undefined : held
  }
  const take = Effect.fnUntraced(function*(peer: Peers.Peer): Effect.fn.Return<
    CachedClient<Client>,
    Peers.PeerUnavailable
  > {
    const holding = yield* Scope.fork(scope)
    const held = yield* Effect.all({ client: clientOf(peer), connection: connect(peer) }).pipe(
      Scope.provide(holding),
      Effect.onError(() => Scope.close(holding, Exit.void))
    )
    const other = find(peer)
    if (other !== undefined) {
      yield* Scope.close(holding, Exit.void) // a concurrent call cached a client first
      return other
    }
    all.set(peer.bootId, held)
    const release = Effect.suspend(() => {
      if (all.get(peer.bootId) === held) all.delete(peer.bootId)
      return Scope.close(holding, Exit.void)
    })
    const ended = Effect.andThen(held.connection.closed, Effect.sleep(closeAfter))
    yield* Effect.forkIn(Effect.andThen(Effect.timeoutOption(ended, holdFor), release), scope)
    return held
  })
  return { find, take } satisfies ClientCache<Client>
})
