/** What a new master learns from the others before it writes.
 *
 * Job: hears what everybody has that was told of the reign, and gets what is missing here. Each change was acknowledged
 * on several disks, those of the oldest others first: a master that succeeds one that its witnesses lost may add to the
 * catalog when it has heard the oldest, and knows all of it when it has heard everybody.
 * Boundary: what is got, and how, is `CatalogSync`'s. A reign is gathered for once, also when nobody waits any more.
 * Invariants: R4 (a master knows what was acknowledged), and that what it writes is above what was there. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import type { Heard } from "../cluster/HandoverParts.ts"
import * as Reign from "../cluster/state/Reign.ts"
import type { Run } from "../swim/Member.ts"

/** A new master waits this long for all; after it for all but fewer than have each change. */
const latePatience = "100 millis"
/** Calls at once when all members are asked. */
const breadth = 16
/** When too few have answered, all are asked again after it: what those know who do not answer may be with others by then. */
const againAfter = "1 second"

export interface MasterCatchUp {
  /** What a member answered that was told of this node's reign. */
  readonly heard: (from: Run, reign: Reign.Reign, heard: Heard) => Effect.Effect<void>
  /** Completes when this node may add to the catalog in `reign`. */
  readonly ready: (reign: Reign.Reign) => Effect.Effect<void>
  /** Completes when all were heard that can be reached; a few that do not answer hold it up for a moment only. */
  readonly complete: (reign: Reign.Reign) => Effect.Effect<void>
}

export interface Options<E> {
  /** The other members, those first that copies are made at first. */
  readonly others: Effect.Effect<ReadonlyArray<string>>
  /** The reign that this node obeys. */
  readonly reign: Effect.Effect<Reign.Reign | undefined>
  /** Ends what is prepared on this node. */
  readonly own: Effect.Effect<void>
  /** Whether a member with this mark has nothing that is not here. */
  readonly isSame: (mark: string) => boolean
  /** Gets all that a member has. */
  readonly pull: (id: string) => Effect.Effect<void, E>
  /** Disks that a change is on when it is acknowledged. */
  readonly copies: number
  readonly scope: Scope.Scope
}

/** What is known in one reign of this node. */
interface Round {
  readonly reign: Reign.Reign
  /** by member */
  readonly answers: Map<string, Deferred.Deferred<Heard>>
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

const answerOf = ({ answers }: Round, id: string): Deferred.Deferred<Heard> => {
  const known = answers.get(id)
  if (known !== undefined) return known
  const answer = Deferred.makeUnsafe<Heard>()
  answers.set(id, answer)
  return answer
}

/** This node was a witness of the master before it, and so were the oldest others. */
const succeeds = ({ bootId, kind, predecessor }: Reign.Reign): boolean =>
  kind === "witnessed" && predecessor !== undefined && predecessor.bootId !== bootId

/** How many members need not be heard for each change to be. One of its copies was the former master's, which is asked only when
 * it has handed over; or it was this node. */
const spared = ({ bootId, kind, predecessor }: Reign.Reign, copies: number): number =>
  copies - (kind === "granted" || predecessor?.bootId === bootId ? 1 : 2)

const gather = Effect.fnUntraced(function*<E>(options: Options<E>, round: Round) {
  const { copies, isSame, pull, scope } = options
  const ids = yield* options.others
  const oldest = ids.slice(0, copies - 1)
  const heard = new Set<string>()
  const enough = yield* Deferred.make<void>()
  const ask = Effect.fnUntraced(function*(id: string) {
    const answer = Option.getOrUndefined(
      yield* Effect.timeoutOption(Deferred.await(answerOf(round, id)), latePatience)
    )
    // whoever could not be reached just now is not asked again; whoever answered is, also if it does not obey yet
    if (answer?._tag === "Unreachable") return
    if (answer?._tag !== "Obeys" || !isSame(answer.mark)) yield* pull(id)
    heard.add(id)
    if (succeeds(round.reign) && oldest.every((id) => heard.has(id))) yield* Deferred.succeed(round.ready, undefined)
    if (heard.size >= ids.length - spared(round.reign, copies)) yield* Deferred.succeed(enough, undefined)
  })
  yield* options.own
  const asking = yield* Effect.forkIn(
    Effect.forEach(ids, (id) => Effect.ignore(ask(id)), { concurrency: breadth, discard: true }),
    scope
  )
  const all = Effect.asVoid(Fiber.await(asking))
  yield* Effect.timeoutOrElse(all, {
    duration: latePatience,
    orElse: () => Effect.raceFirst(all, Deferred.await(enough))
  })
  return { asked: ids.length, heard }
})

/** Asks everybody again and again until enough were heard, for as long as the reign lasts. */
const catchUp = Effect.fnUntraced(function*<E>(options: Options<E>, reign: Reign.Reign, heard: Set<string>) {
  const { copies, others, pull } = options
  while (Reign.equals(yield* options.reign, reign)) {
    const ids = yield* others
    if (ids.filter((id) => !heard.has(id)).length <= spared(reign, copies)) return
    yield* Effect.sleep(againAfter)
    const ask = (id: string) => Effect.ignore(Effect.tap(pull(id), () => Effect.sync(() => heard.add(id))))
    yield* Effect.forEach(ids, ask, { concurrency: breadth, discard: true })
  }
})

export const make = <E>(options: Options<E>): MasterCatchUp => {
  let latest: Round | undefined
  /** The round of a reign; of the latest, if that is a higher one: this node reigns in no lower any more. */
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
  const begun = (reign: Reign.Reign): Effect.Effect<Round> =>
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
          ? Effect.asVoid(Deferred.succeed(answerOf(round, from.id), heard))
          : Effect.void
      }),
    ready: (reign) => Effect.flatMap(begun(reign), (round) => Deferred.await(round.ready)),
    complete: (reign) => Effect.flatMap(begun(reign), (round) => Deferred.await(round.complete))
  }
}
