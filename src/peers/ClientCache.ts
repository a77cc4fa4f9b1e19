/** Clients kept at hand between calls, because to take a connection for each call costs half as much as the call.
 *
 * Job: takes the client of a peer once and holds its connection for `holdFor`, whatever calls come meanwhile.
 * Boundary: a connection is closed long after it was let go (`Peers`), so that no call loses it; one that broke is taken
 * anew. Whoever stays on a connection longer than a call takes it in a scope of its own. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import type { BootId } from "../swim/Member.ts"
import type * as Peers from "./Peers.ts"

/** Much shorter than an idle connection is kept. */
const holdFor = "20 seconds"
/** One that has ended is closed here a moment later, when there may be less to do. */
const closeAfter = "1 second"

/** What is used of a connection besides the client on it. */
export type Connection = Pick<Peers.Connection, "closed" | "isClosed">

export interface Held<Client> {
  readonly client: Client
  readonly connection: Connection
}

export interface ClientCache<Client> {
  /** What is at hand. */
  readonly find: (peer: Peers.Peer) => Held<Client> | undefined
  readonly take: (peer: Peers.Peer) => Effect.Effect<Held<Client>, Peers.PeerUnavailable>
}

export const make = Effect.fnUntraced(function*<Client>(
  connect: (peer: Peers.Peer) => Effect.Effect<Connection, Peers.PeerUnavailable, Scope.Scope>,
  clientOf: (peer: Peers.Peer) => Effect.Effect<Client, Peers.PeerUnavailable, Scope.Scope>
) {
  const scope = yield* Effect.scope
  const all = new Map<BootId, Held<Client>>()
  const find = ({ bootId }: Peers.Peer): Held<Client> | undefined => {
    const held = all.get(bootId)
    return held === undefined || held.connection.isClosed() ? undefined : held
  }
  const take = Effect.fnUntraced(function*(peer: Peers.Peer): Effect.fn.Return<
    Held<Client>,
    Peers.PeerUnavailable
  > {
    const holding = yield* Scope.fork(scope)
    const held = yield* Effect.all({ client: clientOf(peer), connection: connect(peer) }).pipe(
      Scope.provide(holding),
      Effect.onError(() => Scope.close(holding, Exit.void))
    )
    const other = find(peer)
    if (other !== undefined) {
      yield* Scope.close(holding, Exit.void) // taken by another call meanwhile
      return other
    }
    all.set(peer.bootId, held)
    const letGo = Effect.suspend(() => {
      if (all.get(peer.bootId) === held) all.delete(peer.bootId)
      return Scope.close(holding, Exit.void)
    })
    const ended = Effect.andThen(held.connection.closed, Effect.sleep(closeAfter))
    yield* Effect.forkIn(Effect.andThen(Effect.timeoutOption(ended, holdFor), letGo), scope)
    return held
  })
  return { find, take } satisfies ClientCache<Client>
})
