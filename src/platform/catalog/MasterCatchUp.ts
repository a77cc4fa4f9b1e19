/** Brings a new master's catalog up to date, once per reign.
 *
 * Writes are replicated to the oldest peers first, so those peers normally have every acknowledged write. After a
 * witnessed failover, the new master may start writing as soon as it has synced with them. Invariants: R4 (a master
 * knows every acknowledged write). */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import * as Reign from "../../library/cluster/election/Reign.ts"
import type { AnnounceOutcome } from "../../library/cluster/handover/HandoverParts.ts"
import * as Paced from "../../library/cluster/Paced.ts"
import type { Run } from "../../library/swim/Member.ts"

/** How long to wait for all peers. After this timeout, the master proceeds as soon as enough peers have responded to
 * guarantee that it has every acknowledged write. */
const stragglerTimeout = "100 millis"
/** The retry interval when too few peers respond. Each retry also queries the oldest peers again, because they
 * may have received the missing writes since. */
const retryInterval = "1 second"

export interface MasterCatchUp {
  /** Records a member's response to this node's reign announcement. */
  readonly heard: (from: Run, reign: Reign.Reign, heard: AnnounceOutcome) => Effect.Effect<void>
  /** Waits until this node may write in `reign`. */
  readonly ready: (reign: Reign.Reign) => Effect.Effect<void>
  /** Waits until this node has synced with all reachable peers. A few unresponsive peers delay it only briefly. */
  readonly complete: (reign: Reign.Reign) => Effect.Effect<void>
}

export interface Options<E> {
  /** The other members, in replication order. */
  readonly others: Effect.Effect<ReadonlyArray<string>>
  /** The reign that this node currently follows. */
  readonly reign: Effect.Effect<Reign.Reign | undefined>
  /** Resolves this node's own prepared changes. */
  readonly own: Effect.Effect<void>
  /** Whether a member's catalog summary (see `AntiEntropy.markOf`) shows that the member is in sync with this node. */
  readonly isSame: (mark: string) => boolean
  /** Pulls a member's records and prepared changes. */
  readonly pull: (id: string) => Effect.Effect<void, E>
  /** The replication factor. */
  readonly copies: number
  readonly scope: Scope.Scope
}

/** Catch-up progress for one reign. */
interface Round {
  readonly reign: Reign.Reign
  /** Announcement responses by member ID. */
  readonly answers: Map<string, Deferred.Deferred<AnnounceOutcome>>
  readonly ready: Deferred.Deferred<void>
  readonly complete: Deferred.Deferred<void>
  started: boolean
}

const makeRound = (reign: Reign.Reign): Round => ({
  reign,
  answers: new Map(),
  ready: Deferred.makeUnsafe(),
  complete: Deferred.makeUnsafe(),
  started: false
})

const responseOf = ({ answers }: Round, id: string): Deferred.Deferred<AnnounceOutcome> => {
  const known = answers.get(id)
  if (known !== undefined) return known
  const answer = Deferred.makeUnsafe<AnnounceOutcome>()
  answers.set(id, answer)
  return answer
}

/** Whether this reign began with a witnessed failover, and the previous master was a different process. */
const isWitnessedFailover = ({ bootId, kind, predecessor }: Reign.Reign): boolean =>
  kind === "witnessed" && predecessor !== undefined && predecessor.bootId !== bootId

/** Returns how many peers the new master can skip without missing a write. The previous master's copy is assumed to
 * be lost, unless that master handed over its role or is this same process. */
const maxSkippable = ({ bootId, kind, predecessor }: Reign.Reign, copies: number): number =>
  copies - (kind === "granted" || predecessor?.bootId === bootId ? 1 : 2)

const gather = Effect.fnUntraced(function*<E>(options: Options<E>, round: Round) {
  const { copies, isSame, pull, scope } = options
  const ids = yield* options.others
  const oldest = ids.slice(0, copies - 1)
  const heard = new Set<string>()
  const enough = yield* Deferred.make<void>()
  const ask = Effect.fnUntraced(function*(id: string) {
    const answer = Option.getOrUndefined(
      yield* Effect.timeoutOption(Deferred.await(responseOf(round, id)), stragglerTimeout)
    )
    // Skip peers that the reign announcement could not reach. Pull from a peer that responded, even if it has not
    // accepted the reign yet.
    if (answer?._tag === "Unreachable") return
    if (answer?._tag !== "Obeys" || !isSame(answer.mark)) yield* pull(id)
    heard.add(id)
    if (isWitnessedFailover(round.reign) && oldest.every((id) => heard.has(id))) {
      yield* Deferred.succeed(round.ready, undefined)
    }
    if (heard.size >= ids.length - maxSkippable(round.reign, copies)) yield* Deferred.succeed(enough, undefined)
  })
  yield* options.own
  const asking = yield* Effect.forkIn(Paced.forEach(ids, (id) => Effect.ignore(ask(id))), scope)
  const all = Effect.asVoid(Fiber.await(asking))
  yield* Effect.timeoutOrElse(all, {
    duration: stragglerTimeout,
    orElse: () => Effect.raceFirst(all, Deferred.await(enough))
  })
  return { asked: ids.length, heard }
})

/** Keeps pulling from peers until enough have responded or the reign ends. */
const catchUp = Effect.fnUntraced(function*<E>(options: Options<E>, reign: Reign.Reign, heard: Set<string>) {
  const { copies, others, pull } = options
  while (Reign.equals(yield* options.reign, reign)) {
    const ids = yield* others
    if (ids.filter((id) => !heard.has(id)).length <= maxSkippable(reign, copies)) return
    yield* Effect.sleep(retryInterval)
    const ask = (id: string) => Effect.ignore(Effect.tap(pull(id), () => Effect.sync(() => heard.add(id))))
    const wanted = ids.filter((id, rank) => rank < Paced.concurrency || !heard.has(id))
    yield* Paced.forEach(wanted, ask)
  }
})

export const make = <E>(options: Options<E>): MasterCatchUp => {
  let latest: Round | undefined
  /** Returns the round for `reign`, or the latest round if `reign` has been superseded. */
  const roundOf = (reign: Reign.Reign): Round => {
    if (latest === undefined || Reign.isLower(latest.reign, reign)) latest = makeRound(reign)
    return latest
  }
  const run = (round: Round) =>
    gather(options, round).pipe(
      Effect.tap(({ asked, heard }) =>
        Effect.logInfo("new master finished syncing the catalog").pipe(
          Effect.annotateLogs({ epoch: round.reign.epoch, asked, answered: heard.size })
        )
      ),
      Effect.ensuring(Effect.andThen(
        Deferred.succeed(round.ready, undefined),
        Deferred.succeed(round.complete, undefined)
      )),
      Effect.flatMap(({ heard }) => catchUp(options, round.reign, heard))
    )
  const startRound = (reign: Reign.Reign): Effect.Effect<Round> =>
    Effect.suspend(() => {
      const round = roundOf(reign)
      if (round.started) return Effect.succeed(round)
      round.started = true
      return Effect.as(Effect.forkIn(run(round), options.scope, { startImmediately: true }), round)
    })
  return {
    heard: (from, reign, heard) =>
      Effect.suspend(() => {
        const round = roundOf(reign)
        return Reign.equals(round.reign, reign)
          ? Effect.asVoid(Deferred.succeed(responseOf(round, from.id), heard))
          : Effect.void
      }),
    ready: (reign) => Effect.flatMap(startRound(reign), (round) => Deferred.await(round.ready)),
    complete: (reign) => Effect.flatMap(startRound(reign), (round) => Deferred.await(round.complete))
  }
}
