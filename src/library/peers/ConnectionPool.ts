/** Shares connections between their callers. Borrowing an open one only counts a user, with no scope or timer, because
 * every RPC does it.
 *
 * A connection's scope closes once it has left the pool and its last user has returned it. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"

/** How far a connection has come. `securing` means that the peer's machine has accepted it. */
export interface Attempt {
  stage: "connecting" | "securing" | "greeting"
  /** Whether it has started over with a second socket. */
  isRepeated: boolean
}

interface Closable {
  readonly closed: Effect.Effect<void>
  readonly isClosed: () => boolean
}

export interface Entry<A, E> extends Attempt {
  readonly key: string
  readonly scope: Scope.Closeable
  readonly opened: Deferred.Deferred<A, E>
  /** Undefined until the handshake has succeeded. */
  connection: A | undefined
  users: number
  /** The sweeps since it last had a user. */
  idleSweeps: number
  isEvicted: boolean
}

/** How long a closed connection waits for its cleanup. The node may be busy with a failover at that moment. */
const cleanupDelay = "1 second"

export class ConnectionPool<A extends Closable, E> {
  readonly #scope: Scope.Scope
  readonly #entries = new Map<string, Entry<A, E>>()

  constructor(scope: Scope.Scope) {
    this.#scope = scope
  }

  get size(): number {
    return this.#entries.size
  }

  /** Borrows a connection that is open or opening, if there is one. */
  borrow(key: string): Entry<A, E> | undefined {
    const entry = this.#entries.get(key)
    if (entry === undefined || entry.connection?.isClosed() === true) return undefined

    entry.users++
    entry.idleSweeps = 0
    return entry
  }

  /** Starts to open a connection, and borrows it. Without a key, it is not shared. Run it uninterruptibly. */
  add(
    key: string | undefined,
    open: (entry: Entry<A, E>) => Effect.Effect<A, E, Scope.Scope>
  ): Effect.Effect<Entry<A, E>> {
    if (this.#scope.state._tag === "Closed") return Effect.interrupt

    const entry: Entry<A, E> = {
      key: key ?? "",
      scope: Scope.forkUnsafe(this.#scope),
      opened: Deferred.makeUnsafe(),
      stage: "connecting",
      isRepeated: false,
      connection: undefined,
      users: 1,
      idleSweeps: 0,
      isEvicted: key === undefined
    }
    if (key !== undefined) this.#entries.set(key, entry)

    const life = Scope.provide(open(entry), entry.scope).pipe(
      Effect.onExit((exit) => this.#settle(entry, exit)),
      Effect.flatMap(({ closed }) => Effect.andThen(closed, Effect.sleep(cleanupDelay))),
      Effect.flatMap(() => this.#evict(entry))
    )
    return Effect.as(Effect.forkIn(life, entry.scope, { startImmediately: true }), entry)
  }

  readonly release = (entry: Entry<A, E>): Effect.Effect<void> => {
    entry.users--
    // The first packet may have been lost, so an abandoned attempt that has had no response is not worth joining.
    const isUnwanted = entry.isEvicted || entry.stage === "connecting"
    return entry.users === 0 && isUnwanted ? this.#evict(entry) : Effect.void
  }

  /** Removes the connections that have had no user for more than this many sweeps. Returns an effect that closes each. */
  sweep(maxIdleSweeps: number): ReadonlyArray<Effect.Effect<void>> {
    const unused = [...this.#entries.values()].filter(({ users }) => users === 0)
    for (const entry of unused) entry.idleSweeps++
    return unused.filter(({ idleSweeps }) => idleSweeps > maxIdleSweeps).map((entry) => this.#evict(entry))
  }

  /** A failed attempt leaves the pool before its callers resume, so that their retries do not join it. */
  #settle(entry: Entry<A, E>, exit: Exit.Exit<A, E>): Effect.Effect<unknown> {
    if (Exit.isFailure(exit)) return Effect.andThen(this.#evict(entry), Deferred.done(entry.opened, exit))

    entry.connection = exit.value
    return Deferred.done(entry.opened, exit)
  }

  #evict(entry: Entry<A, E>): Effect.Effect<void> {
    entry.isEvicted = true
    if (this.#entries.get(entry.key) === entry) this.#entries.delete(entry.key)
    return entry.users === 0 ? Scope.close(entry.scope, Exit.void) : Effect.void
  }
}
