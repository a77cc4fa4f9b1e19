/** Tracks this member's elections and publishes their changes. Campaigns with the same name share one state machine. */
import * as Effect from "effect/Effect"
import * as PubSub from "effect/PubSub"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as PeerTimeout from "../../actor/PeerTimeout.ts"
import * as LibraryLog from "../../membership/LibraryLog.ts"
import * as Leadership from "./Leadership.ts"

/** A member's participation in an election, which ends when its scope closes. */
export interface Campaign {
  /** The current state. An expired term is never reported. */
  readonly current: Effect.Effect<Leadership.Leadership>
  /** Emits the current state, then each change. A slow consumer receives only the latest state. */
  readonly changes: Stream.Stream<Leadership.Leadership>
  /** Keeps the next leader waiting until the scope closes, or the lease expires.
   * @internal */
  readonly occupy?: Effect.Effect<void, never, Scope.Scope> | undefined
}

export interface Election<M> {
  readonly name: string
  /** Set if this member only watches the election. It may also campaign, through a separate `Election`. */
  readonly isObserver: boolean
  readonly machine: M
  readonly hub: PubSub.PubSub<void>
  state: Leadership.Leadership
  campaigns: number
}

export interface Elections<M> {
  readonly all: ReadonlyMap<string, Election<M>>
  readonly campaign: (name: string) => Effect.Effect<Campaign, never, Scope.Scope>
  readonly observe: (name: string) => Effect.Effect<Campaign, never, Scope.Scope>
  /** Waits for `ready`. If that takes long, every election reports it as its vacancy in the meantime. */
  readonly awaitContact: (ready: Effect.Effect<void>) => Effect.Effect<void>
  readonly publish: (election: Election<M>, state: Leadership.Leadership) => Effect.Effect<void>
}

const contactTimeout = "5 seconds"

export const make = Effect.fnUntraced(function*<M>(options: {
  readonly open: (name: string) => M
  /** Called when the first campaign starts. */
  readonly begin: (election: Election<M>) => Effect.Effect<void>
  /** Re-evaluates an election that this member leads. If the process was paused, the term may have expired before
   * the election's timer could fire. */
  readonly refresh: (election: Election<M>) => Effect.Effect<void>
  /** Called after the election's last campaign has ended and its work has stopped. */
  readonly resign: (election: Election<M>) => Effect.Effect<void>
  readonly occupy?: (election: Election<M>) => Campaign["occupy"]
}): Effect.fn.Return<Elections<M>> {
  const level = yield* LibraryLog.Level
  let isIsolated = false
  /** Publishes an election's new state. The state is stored synchronously, so that no other fiber can read a stale
   * value. */
  const publish: Elections<M>["publish"] = (election, given) => {
    const { hub, name, state: before } = election
    const state = isIsolated && given === Leadership.none ? Leadership.isolated(name) : given
    if (Leadership.equals(before, state)) return Effect.void
    election.state = state
    return Effect.andThen(PubSub.publish(hub, undefined), LibraryLog.at(level, log(name, before, state)))
  }
  const all = new Map<string, Election<M>>()
  const keyOf = (name: string, isObserver: boolean): string => `${Number(isObserver)}${name}`
  const join = Effect.fnUntraced(function*(name: string, isObserver: boolean) {
    const known = all.get(keyOf(name, isObserver))
    if (known !== undefined) {
      known.campaigns++
      return known
    }
    const hub = yield* PubSub.sliding<void>(1)
    const election = { name, isObserver, machine: options.open(name), hub, state: Leadership.none, campaigns: 1 }
    all.set(keyOf(name, isObserver), election)
    if (isIsolated) yield* publish(election, Leadership.none)
    yield* options.begin(election)
    return election
  })
  const leave = (election: Election<M>): Effect.Effect<void> =>
    Effect.suspend(() => {
      if (--election.campaigns > 0) return Effect.void
      all.delete(keyOf(election.name, election.isObserver))
      return Effect.andThen(publish(election, Leadership.none), options.resign(election))
    })
  const open = (name: string, isObserver: boolean): Effect.Effect<Campaign, never, Scope.Scope> =>
    Effect.map(Effect.acquireRelease(join(name, isObserver), leave), (election) => {
      const current = Effect.sync(() => election.state)
      return {
        occupy: options.occupy?.(election),
        current: Effect.suspend(() =>
          election.state.term === undefined
            ? current
            : Effect.andThen(Effect.uninterruptible(options.refresh(election)), current)
        ),
        changes: Stream.unwrap(
          Effect.map(
            PubSub.subscribe(election.hub),
            (news) => Stream.concat(Stream.make(undefined), Stream.fromSubscription(news))
          )
        ).pipe(Stream.mapEffect(() => current))
      }
    })
  const isolate = Effect.suspend(() => {
    isIsolated = true
    return Effect.forEach([...all.values()], (election) => publish(election, election.state), { discard: true })
  })
  return {
    all,
    publish,
    campaign: (name) => open(name, false),
    observe: (name) => open(name, true),
    awaitContact: (ready) =>
      PeerTimeout.orElse(ready, { duration: contactTimeout, orElse: () => Effect.andThen(isolate, ready) }).pipe(
        Effect.map(() => void (isIsolated = false))
      )
  }
})

const log = (election: string, before: Leadership.Leadership, now: Leadership.Leadership): Effect.Effect<void> => {
  const { term, vacancy } = now
  if (vacancy !== undefined && vacancy.message !== before.vacancy?.message) {
    return Effect.annotateLogs(Effect.logWarning("no leader can be elected"), { election, reason: vacancy.message })
  }
  if (term?.fence === before.term?.fence) return Effect.void
  return term === undefined
    ? Effect.annotateLogs(Effect.logInfo("stopped leading"), { election, leader: now.leader ?? "unknown" })
    : Effect.annotateLogs(Effect.logInfo("became leader"), { election, fence: term.fence })
}
