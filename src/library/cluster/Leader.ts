/** Runs work on one elected member of the cluster.
 *
 * Choose who is elected with `layer` (by gossip), `layerNode` (the master) or `layerVoters` (by fixed voters). With each,
 * the elected member leads only while a majority leases it their votes, so two never lead at once. */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { DrainTimeout } from "../actor/DrainTimeout.ts"
import { monotonicMillis } from "../actor/MonotonicClock.ts"
import { Membership, type TooLarge } from "../membership/Membership.ts"
import { id } from "../swim/Member.ts"
import type { Roles } from "./election/RolesService.ts"
import type { Campaign } from "./leader/Elections.ts"
import * as GossipElections from "./leader/GossipElections.ts"
import type { Term } from "./leader/Leadership.ts"
import * as Leased from "./leader/Leased.ts"
import * as NodeElections from "./leader/NodeElections.ts"
import * as Shared from "./leader/Shared.ts"
import * as VoterElections from "./leader/VoterElections.ts"

export type { Campaign } from "./leader/Elections.ts"
export type { Leadership, Term, Vacancy } from "./leader/Leadership.ts"
export { NameInUse, NoMajority, OtherVoters, TooManyElections } from "./leader/Leadership.ts"
export type { Preference } from "./leader/Leased.ts"

/** Elects one of the members that campaign under a name. Most programs need only `run`. */
export class Leader extends Context.Service<Leader, {
  /** Takes part in the election `name` until the scope closes. If this member is the leader at that point, it
   * resigns immediately. */
  readonly campaign: (name: string) => Effect.Effect<Campaign, never, Scope.Scope>
  /** Implements `Leader.observe`. */
  readonly observe?: (name: string) => Effect.Effect<Campaign, never, Scope.Scope>
  /** Sets aside the resources that the election `name` needs, if the strategy has a limited supply. */
  readonly reserve?: (name: string) => Effect.Effect<void, TooLarge>
  /** Lets another member lead after this member's work has failed, if resigning is not enough. */
  readonly stepDown?: Effect.Effect<void>
  /** For a strategy that needs to know which work failed, and after how many milliseconds. It replaces `stepDown` for
   * the work that `layerRun` retries. */
  readonly onFailure?: (failure: { readonly name: string; readonly ranMs: number }) => Effect.Effect<void>
}>()("shoal/cluster/Leader") {}

/** Watches the election `name` until the scope closes, without becoming a candidate. `term` is always undefined.
 *
 * @example
 * const leader = Effect.gen(function*() {
 *   const reports = yield* Leader.observe("reports")
 *   return (yield* reports.current).leader
 * }) */
export const observe = (name: string): Effect.Effect<Campaign, never, Leader | Scope.Scope> =>
  Leader.use(({ observe }) => observe?.(name) ?? Effect.die(new Error("this Leader does not implement `observe`")))

/** The term that a leader's work runs in. */
export interface ActiveTerm extends Term {
  /** Interrupts the calling fiber if the term has ended. Run it before each step that has side effects. A term can
   * expire while the process is paused, and the work may resume before the election notices. The check reads the local
   * clock and does not wait for the network. */
  readonly ensureLeading: Effect.Effect<void>
}

/** Runs `work` on the leader of the election `name`. Every member that runs this effect is a candidate.
 *
 * Each time this member becomes leader, the work starts in a new scope. When the term ends, the work is interrupted and
 * the scope is closed. If the work completes before the term ends, its scope stays open, and the work does not run
 * again until the next term.
 *
 * The returned effect never succeeds. It fails if `work` fails and dies if `work` interrupts itself. In both cases,
 * another member takes over, except with `layerNode` on a function node or on a master that leads other work.
 * See `layerNodeWith` for the second case.
 *
 * A paused process can outlive its term. Send the term's `fence` (a fencing token) with every write, so that the store
 * can reject writes from a former leader. */
export const run = <E, R>(
  name: string,
  work: Effect.Effect<unknown, E, R> | ((term: ActiveTerm) => Effect.Effect<unknown, E, R>)
): Effect.Effect<never, E, Exclude<R, Scope.Scope> | Leader> => lead(name, work, { isRetried: false })

const lead = <E, R>(
  name: string,
  work: Effect.Effect<unknown, E, R> | ((term: ActiveTerm) => Effect.Effect<unknown, E, R>),
  { isRetried }: { readonly isRetried: boolean }
): Effect.Effect<never, E, Exclude<R, Scope.Scope> | Leader> =>
  Effect.scoped(Effect.gen(function*() {
    const { campaign, onFailure, stepDown = Effect.void } = yield* Leader
    const clock = yield* Clock.Clock
    let startedAt = 0
    const failed = yield* Deferred.make<never, E>()
    yield* Effect.addFinalizer(Effect.fnUntraced(function*() {
      if (!Deferred.isDoneUnsafe(failed)) return
      if (onFailure !== undefined) yield* onFailure({ name, ranMs: monotonicMillis(clock) - startedAt })
      if (onFailure === undefined || !isRetried) yield* stepDown
    }))
    const { changes, current, occupy = Effect.void } = yield* campaign(name)
    let running: RunningTerm | undefined
    const stop = Effect.suspend(() => {
      const ending = running
      running = undefined
      return ending?.stop ?? Effect.void
    })
    yield* Effect.addFinalizer(() => stop) // Stop the work before resigning.
    const follow = Effect.gen(function*() {
      if (running !== undefined && (yield* running.isCurrent)) return
      yield* stop
      const { term } = yield* current
      if (term === undefined) return
      startedAt = monotonicMillis(clock)
      running = yield* startTerm({ name, term, work, current, occupy, failed })
    })
    return yield* Effect.raceFirst(
      Deferred.await(failed),
      Effect.andThen(Stream.runForEach(changes, () => Effect.uninterruptible(follow)), Effect.never)
    )
  })) as Effect.Effect<never, E, Exclude<R, Scope.Scope> | Leader>

interface RunningTerm {
  /** Whether the term is still in progress. Once this returns false, it never returns true again. */
  readonly isCurrent: Effect.Effect<boolean>
  readonly stop: Effect.Effect<void>
}

const startTerm = Effect.fnUntraced(function*<E, R>({ current, failed, name, occupy, term: { fence }, work }: {
  readonly name: string
  readonly term: Term
  readonly work: Effect.Effect<unknown, E, R> | ((term: ActiveTerm) => Effect.Effect<unknown, E, R>)
  readonly current: Campaign["current"]
  readonly occupy: Effect.Effect<void, never, Scope.Scope>
  readonly failed: Deferred.Deferred<never, E>
}): Effect.fn.Return<RunningTerm, never, Exclude<R, Scope.Scope>> {
  const scope = yield* Scope.make()
  yield* Scope.provide(occupy, scope)
  let isActive = true
  const isCurrent = Effect.map(current, ({ term }) => isActive &&= term?.fence === fence)
  const ensureLeading = Effect.flatMap(isCurrent, (leads) => leads ? Effect.void : Effect.interrupt)
  const onError = (cause: Cause.Cause<E>) => {
    if (!Cause.hasInterruptsOnly(cause)) return Deferred.failCause(failed, cause)
    return isActive
      ? Deferred.die(failed, new Error(`the leader task "${name}" was interrupted before its term ended`))
      : Effect.void
  }
  const fiber = yield* Effect.suspend(() => typeof work === "function" ? work({ fence, ensureLeading }) : work).pipe(
    Scope.provide(scope),
    Effect.provideService(DrainTimeout, 0), // RPC and mailbox handlers must not outlive the term
    Effect.annotateLogs({ election: name, fence }),
    Effect.onError(onError),
    Effect.forkDetach
  )
  const stop = Effect.gen(function*() {
    isActive = false
    yield* Fiber.interrupt(fiber)
    yield* Scope.close(scope, yield* Fiber.await(fiber))
  })
  return { isCurrent, stop }
})

/** Like `run`, but runs in the background for the lifetime of the layer. If the work fails, the error is logged and
 * this member resigns. The member rejoins the election after a backoff that grows from 1 second to 1 minute. */
export const layerRun = <E, R>(
  name: string,
  work: Effect.Effect<unknown, E, R> | ((term: ActiveTerm) => Effect.Effect<unknown, E, R>)
): Layer.Layer<never, never, Exclude<R, Scope.Scope> | Leader> =>
  Layer.effectDiscard(
    lead(name, work, { isRetried: true }).pipe(
      Effect.catchCauseIf(
        (cause) => !Cause.hasInterruptsOnly(cause),
        (cause) =>
          Effect.annotateLogs(Effect.logError("leader task failed"), {
            election: name,
            cause: Cause.pretty(cause)
          })
      ),
      Effect.repeat(restartBackoff),
      Effect.forkScoped
    )
  )

const restartBackoff = Schedule.min([Schedule.exponential("1 second"), Schedule.spaced("1 minute")])

/** Options for `layer`. */
export interface Options {
  /** How long a member waits for competing claims before it starts to lead. Allow enough time for gossip to reach all
   * members. The wait is doubled in clusters of more than 32 members, and tripled in clusters of more than 1,024.
   * Default: 1 second. */
  readonly settle?: Duration.Input | undefined
  /** With `availability`, the leader needs no lease, so each side of a partition has one. Use it for work that may run
   * twice, and set it on every member. Default: `consistency`. */
  readonly prefer?: Leased.Preference | undefined
}

/** Elects a leader by gossip. Its voters are itself and up to four of the oldest members that respond.
 *
 * A member cannot lead until it has contacted the cluster. Failover waits for gossip to declare the old leader
 * dead, which takes about 7 seconds with the `lan` profile. During a partition, at most one side has a leader. */
export const layer = (options: Options = {}): Layer.Layer<Leader, never, Membership> =>
  Layer.effect(
    Leader,
    Effect.zipWith(
      Effect.suspend(() => {
        const isLeased = Leased.isLeased(options.prefer)
        return Shared.part(
          `gossip ${isLeased}`,
          GossipElections.make({ settle: options.settle ?? "1 second", isLeased })
        )
      }),
      Membership,
      ({ campaign, observe }, membership) =>
        Leader.of({ campaign, observe, reserve: (name) => GossipElections.reserve(membership, name) })
    )
  )

/** Options for `layerVoters`. */
export interface VoterOptions {
  /** The names of three or five voters, or one for development. All members must use the same list, and every voter
   * must run this layer. Other members can lead but do not vote. */
  readonly voters: ReadonlyArray<string>
  /** The lease duration, from 1 second to 10 minutes. All members must use the same value. Failover takes about this
   * long. When a term ends, the work must stop within a tenth of the lease duration. Default: 5 seconds. */
  readonly lease?: Duration.Input | undefined
}

/** The voter list or lease is invalid. Nothing was started. Correct the options before retrying. */
export class InvalidVoters extends Schema.TaggedError<InvalidVoters>()("InvalidVoters", {
  problem: Schema.String
}) {
  override get message(): string {
    return `invalid voter configuration: ${this.problem}`
  }
}

const minLease = 1000
const maxLease = 600_000

const validateVoters = (voters: ReadonlyArray<string>, lease: number): string | undefined => {
  const twice = voters.find((voter, i) => voters.indexOf(voter) !== i)
  if (twice !== undefined) return `the voter "${twice}" is listed twice; specify three or five distinct members`
  if (![1, 3, 5].includes(voters.length)) {
    return `invalid number of voters (${voters.length}); use three or five members to tolerate a failure, `
      + "or a single member for development"
  }
  const name = voters.find((voter) => voter.trim() !== voter || voter === "")
  if (name !== undefined) return `"${name}" is not a valid member name; remove the spaces around it`
  const isLease = lease >= minLease && lease <= maxLease
  return isLease ? undefined : `a lease of ${lease} ms is out of range; choose a duration from 1 second to 10 minutes`
}

/** Elects a leader by a majority of fixed voters, so that at most one member leads at a time.
 *
 * Three voters tolerate one failure, and five tolerate two. If a leader's process is paused, it may run one more step
 * after its term has ended. To guard against this, run `ensureLeading` before each step and have the store check the
 * fencing token. The guarantee does not hold if two processes share a voter's name. */
export const layerVoters = ({ lease = "5 seconds", voters }: VoterOptions): Layer.Layer<
  Leader,
  InvalidVoters,
  Membership
> =>
  Layer.effect(
    Leader,
    Effect.suspend(() => {
      const problem = validateVoters(voters, Duration.toMillis(lease))
      return problem === undefined
        ? Effect.map(
          Shared.part(
            [Duration.toMillis(lease), ...voters].join("\n"),
            VoterElections.make({ voters: voters.map(id), lease })
          ),
          ({ campaign, observe }) => Leader.of({ campaign, observe })
        )
        : Effect.fail(new InvalidVoters({ problem }))
    })
  )

/** Makes the master the leader of every election, for programs that run `Roles.layer` or embed a node. Failover
 * after a crash takes about three seconds.
 *
 * Call `run` on every node that can become master. The master wins the election even if it has not called `run`, and in
 * that case no node does the work. During a partition, each side has its own master, but at most one of them leads.
 *
 * On `Roles.layer`, a master whose work fails hands over its role unless it leads other work. A function node keeps it. */
export const layerNode: Layer.Layer<Leader, never, Roles> = Layer.suspend(() => layerNodeWith({}))

/** Options for `layerNodeWith`. */
export interface NodeOptions extends Pick<Options, "prefer"> {
  /** Hands over the master role once a job has failed three times in a row, even if that ends the terms of other jobs.
   * Each member gets one turn, and the role then stays where it is. Set it on every member. It has no effect on a
   * function node. Default: false. */
  readonly moveFailingWork?: boolean | undefined
}

/** Like `layerNode`, with options.
 *
 * @example Layer.provide(Leader.layerNodeWith({ moveFailingWork: true }), Roles.layer) */
export const layerNodeWith = ({ moveFailingWork = false, prefer }: NodeOptions): Layer.Layer<Leader, never, Roles> =>
  Layer.effect(
    Leader,
    Effect.gen(function*() {
      const { campaign, observe, stepDown } = yield* NodeElections.make(Leased.isLeased(prefer))
      const onFailure = moveFailingWork ? { onFailure: yield* NodeElections.moveFailingWork } : {}
      return Leader.of({ campaign, observe, stepDown, ...onFailure })
    })
  )
