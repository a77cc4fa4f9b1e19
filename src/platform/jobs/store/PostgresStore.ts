/** A job store in PostgreSQL. Effect's SQL store creates the table and handles adding, claiming and locking jobs. This
 * module implements the rest of `JobStore` on the same table.
 *
 * The store connects in the background, so a node can start and serve calls even while the database is down. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import * as References from "effect/References"
import * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import { SqlClient } from "effect/sql/SqlClient"
import type { SqlError } from "effect/sql/SqlError"
import * as Background from "../../../library/actor/Background.ts"
import * as Problems from "../../../library/actor/Problems.ts"
import type { Outcome } from "./JobRecord.ts"
import type { JobStoreError, Service } from "./JobStore.ts"
import * as PostgresErrors from "./PostgresErrors.ts"
import * as PostgresQueries from "./PostgresQueries.ts"
import * as Settlement from "./Settlement.ts"
import * as StoreRules from "./StoreRules.ts"

type Base = PersistedQueue.PersistedQueueStore["Service"]
type Queries = PostgresQueries.PostgresQueries

export interface Options {
  /** Names the database in messages. It must not contain the password. */
  readonly label: string
  /** Whether this node reports the job counts in its metrics. All nodes share the table, so only one of them should
   * report. */
  readonly isReporter: Effect.Effect<boolean>
  /** How often to look for jobs that other nodes have added. Default: 250 ms. */
  readonly pollInterval?: Duration.Input
  readonly maxPending?: number
}

/** A job whose node has died runs again after this long. */
const lockExpiration = "30 seconds"
/** Disables Effect's attempt limit, which cannot be changed after a queue is first used. This store enforces the limit
 * itself. */
const unlimited = { maxAttempts: 2 ** 31 - 1, retryDelay: () => Effect.succeed(Duration.zero) }

/** Effect polls each queue that has a taker, so takers withdraw once a queue has had no due jobs for this many surveys. */
const surveysUntilIdle = 3
/** For how many surveys a failed enqueue is reported, unless a later one succeeds. */
const surveysPerRefusal = 60
const maxClockSetbackMs = 10_000

/** Tracks which queues are worth polling. */
const makeActivity = () => {
  const queues = new Map<string, { readonly active: Latch.Latch; readonly idle: Latch.Latch; surveys: number }>()
  const wake = (name: string) => {
    const queue = queues.get(name) ?? { active: Latch.makeUnsafe(), idle: Latch.makeUnsafe(), surveys: 0 }
    queues.set(name, queue)
    queue.surveys = 0
    queue.idle.closeUnsafe()
    queue.active.openUnsafe()
    return queue
  }
  const age = (): void => {
    for (const queue of queues.values()) {
      if (++queue.surveys < surveysUntilIdle) continue
      queue.active.closeUnsafe()
      queue.idle.openUnsafe()
    }
  }
  return { age, wake, of: (name: string) => queues.get(name) ?? wake(name) }
}

/** Builds `take` and `handOver`. */
const makeClaims = (
  connect: Effect.Effect<Base, JobStoreError>,
  queries: Queries,
  activity: ReturnType<typeof makeActivity>
) => {
  const leaving = Latch.makeUnsafe()
  const idle = Latch.makeUnsafe(true)
  let running = 0

  /** If the outcome cannot be recorded, the job's lock expires and it runs again. */
  const settle = (lock: Scope.Closeable, job: PostgresQueries.Claim, outcome: Outcome) =>
    queries.settle(job, outcome).pipe(
      Effect.retry(Schedule.upTo(Schedule.spaced("1 second"), { duration: lockExpiration })),
      Effect.catch(() =>
        Effect.annotateLogs(Effect.logWarning("cannot record a job's outcome, so it will run again"), {
          callId: job.id
        })
      ),
      Effect.andThen(Effect.ignoreCause(Scope.close(lock, Exit.interrupt())))
    )

  const take: Service["take"] = Effect.fnUntraced(function*(options) {
    // `monitor` reports the errors.
    const base = yield* Effect.orDie(Effect.retry(connect, Schedule.spaced("1 second")))
    const queue = activity.of(options.name)
    let lock = Scope.makeUnsafe()
    const unlock = Effect.suspend(() => Effect.ignoreCause(Scope.close(lock, Exit.interrupt())))
    yield* Effect.addFinalizer(() => unlock)
    while (true) {
      yield* queue.active.await
      if (leaving.isOpen()) return yield* Effect.never
      lock = Scope.makeUnsafe()
      const next = Scope.provide(base.take({ ...options, ...unlimited }), lock)
      const job = yield* Effect.raceAllFirst([next, leaving.await, queue.idle.await])
      if (job === undefined || leaving.isOpen()) yield* unlock
      else if (job.attempts > options.maxAttempts) {
        yield* settle(lock, job, { _tag: "Dead", error: "the node stopped during the attempt" })
      } else {
        return yield* Effect.acquireRelease(
          Effect.sync(() => {
            running++
            idle.closeUnsafe()
            return job
          }),
          (_, exit) =>
            Settlement.outcomeOf(exit, job.attempts, options).pipe(
              Effect.flatMap((outcome) => settle(lock, job, outcome)),
              Effect.map(() => --running === 0 && idle.openUnsafe())
            )
        )
      }
    }
  })
  return { take, handOver: Effect.andThen(leaving.open, idle.await) }
}

/** `connect` creates the table if necessary. `run` also notices if the table disappears, as when the database is
 * recreated. */
const makeConnection = Effect.fnUntraced(function*({ label, pollInterval = "250 millis" }: Options) {
  const context = yield* Effect.context<SqlClient | Scope.Scope>()
  const sql = yield* SqlClient
  let base: Base | undefined
  let hasTable = false
  const open = PersistedQueue.makeStoreSql({
    tableName: PostgresQueries.table,
    pollInterval,
    lockRefreshInterval: "10 seconds",
    lockExpiration
  })
  const widen = Problems.track("jobs/postgres/sequence", (error: SqlError) => {
    const cause = PostgresErrors.toStoreError(label, error).message
    return {
      check: "jobs",
      message: `the job table is limited to 2,147,483,647 jobs in total: ${cause}`,
      remedy: `Run \`${PostgresQueries.wideningStatement}\` as the table's owner, then restart the node.`,
      isWarning: true
    }
  })(PostgresQueries.widenSequence(sql))
  const create = Effect.gen(function*() {
    yield* PostgresQueries.skipWideningMigration(sql)
    // Opening a store runs its migrations.
    if (base === undefined) base = yield* open
    else yield* Effect.scoped(open)
    yield* PostgresQueries.createIndexes(sql)
    yield* Effect.ignore(widen)
    hasTable = true
    return base
  }).pipe(
    // During an outage, Effect's store would log a warning for each queue twice a second.
    Effect.provideService(References.MinimumLogLevel, "Error"),
    Effect.provideContext(context),
    Effect.catchDefect(Effect.fail),
    Effect.mapError((error) => PostgresErrors.toStoreError(label, error))
  )
  // Cache a failure briefly, so that callers do not each wait for a connection timeout.
  const attempt = yield* Effect.cachedWithTTL(Effect.uninterruptible(create), 500)
  const connect = Effect.suspend(() => base !== undefined && hasTable ? Effect.succeed(base) : attempt)
  const run = <A, E>(use: (base: Base) => Effect.Effect<A, E>): Effect.Effect<A, JobStoreError> =>
    Effect.flatMap(connect, (base) =>
      // Effect reports a failed commit or rollback as a defect.
      Effect.catchCause(use(base), (cause) => {
        const failure = Effect.fail(PostgresErrors.toStoreError(label, cause))
        if (!hasTable || PostgresErrors.codeOf(cause) !== undefinedTable) return failure
        hasTable = false
        return Effect.andThen(Effect.logError("the job table has disappeared; creating an empty one"), failure)
      }))
  return { connect, run }
})

const undefinedTable = "42P01"

const toProblem = ({ message }: JobStoreError): Problems.Report => ({
  logAs: ["the job queue is unavailable", "the job queue is available again"],
  check: "jobs",
  message,
  remedy: "Check the --queue URL, the database and the network. The node reconnects by itself."
})

export const make = Effect.fnUntraced(function*(
  options: Options
): Effect.fn.Return<Service, never, SqlClient | Scope.Scope> {
  const { isReporter, maxPending = 10_000_000 } = options
  const sql = yield* SqlClient
  const queries = PostgresQueries.make(sql, Duration.toSeconds(lockExpiration))
  const { connect, run } = yield* makeConnection(options)
  const activity = makeActivity()
  const survey = run(() => queries.survey)
  // If the first survey fails, `monitor` announces the queues later.
  const announcer = StoreRules.makeAnnouncer(
    Effect.orElseSucceed(Effect.map(survey, ({ queues }) => queues.map(({ name }) => name)), () => [])
  )
  const announce = (name: string): void => {
    activity.wake(name)
    announcer.announce(name)
  }
  let refusal: { readonly error: JobStoreError; surveys: number } | undefined
  let surveyedAt = 0
  let isFull = false

  const enqueue: Service["enqueue"] = Effect.fnUntraced(function*(job) {
    yield* StoreRules.encode(job.element)
    if (isFull) yield* checkSize
    if (isFull) return yield* StoreRules.queueFull()
    const duplicate = yield* run((base) => {
      const add = Effect.as(base.offer({ ...job, element: job.element ?? null }), false)
      if (!job.isCustomId) return add
      return sql.withTransaction(
        Effect.flatMap(queries.lockId(job.id, job.reusesId === true), (exists) => exists ? Effect.succeed(true) : add)
      )
    }).pipe(Effect.tapError((error) => Effect.sync(() => refusal = { error, surveys: 0 })))
    refusal = undefined
    announce(job.name)
    return { duplicate }
  })

  const cleanup: Service["cleanup"] = (retention) =>
    Effect.mapError(
      run((base) => Effect.andThen(base.cleanup(retention), queries.expireCancelled(retention.timeToLive))),
      StoreRules.toQueueError
    )

  const checkSize = yield* Effect.cachedWithTTL(
    Effect.ignore(Effect.map(run(() => queries.hasPending(maxPending)), (result) => isFull = result)),
    "5 seconds"
  )
  const monitor = Effect.gen(function*() {
    const { now, queues } = yield* Effect.tapError(survey, () => Effect.sync(() => refusal = undefined))
    if (now < surveyedAt - maxClockSetbackMs) yield* run(() => queries.followClock)
    surveyedAt = now
    activity.age()
    for (const { isDue, name } of queues) if (isDue) announce(name)
    if (refusal !== undefined && refusal.surveys++ < surveysPerRefusal) return yield* refusal.error
  }).pipe(Problems.track("jobs/postgres", toProblem), Effect.ignore)
  yield* Background.fork("job database checks", Effect.repeat(monitor, Schedule.spaced("1 second")))
  const maintain = cleanup(StoreRules.retention).pipe(
    Problems.track("jobs/postgres/expiry", ({ message }) => ({
      check: "jobs",
      message: `finished jobs are not expiring: ${message}`,
      remedy: "Check that the database user may delete from the job table.",
      isWarning: true
    })),
    Effect.ignore,
    Effect.andThen(checkSize)
  )
  yield* Background.fork("job database expiry", Effect.forever(Effect.delay(maintain, StoreRules.expiryInterval)))

  const change = (action: "retry" | "cancel") => (id: string) =>
    run(Effect.fnUntraced(function*() {
      const [changed] = yield* queries[action](id)
      if (changed?.state === "waiting") announce(changed.queue)
      const job = changed ?? (yield* queries.list({ limit: 1 }, id))[0]
      return Option.map(Option.fromUndefinedOr(job), (job) => ({ job, changed: changed !== undefined }))
    }))
  const counts = run(() => queries.counts)
  return {
    kind: "postgres",
    ...makeClaims(connect, queries, activity),
    enqueue,
    offer: StoreRules.toOffer(enqueue),
    cleanup,
    queues: announcer.queues,
    get: (id) => run(() => queries.get(id)),
    list: (filter) => run(() => queries.list(filter)),
    isPartial: Effect.succeed(false),
    counts: (scope) =>
      Effect.flatMap(isReporter, (reports) => reports || scope === "cluster" ? counts : Effect.succeed([])),
    retry: change("retry"),
    cancel: change("cancel")
  }
})
