/** A job store in PostgreSQL. Effect's SQL store creates the table and handles adding, claiming and locking jobs. This
 * module implements the rest of `JobStore` on the same table.
 *
 * The store connects in the background, so a node can start and serve calls even while the database is down. */
import * as Cause from "effect/Cause"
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
import type { Outcome } from "./JobRecord.ts"
import { JobStoreError, type Service } from "./JobStore.ts"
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

const rootOf = (error: unknown): unknown =>
  error instanceof Error && error.cause !== undefined ? rootOf(error.cause) : error

const toStoreError = (label: string, error: unknown): JobStoreError => {
  const { code, message } = PostgresQueries.explain(rootOf(error))
  return code === "53100"
    ? new JobStoreError({ reason: "DiskFull", message: `the disk of PostgreSQL at ${label} is full; free some space` })
    : new JobStoreError({ reason: "Unavailable", message: `cannot use PostgreSQL at ${label}: ${message}` })
}

/** Builds `take` and `handOver`. */
const makeClaims = (connect: Effect.Effect<Base, JobStoreError>, queries: Queries) => {
  const leaving = Latch.makeUnsafe()
  const idle = Latch.makeUnsafe(true)
  let running = 0

  /** If the outcome cannot be recorded, the job's lock expires and it runs again. */
  const settle = (lock: Scope.Closeable, job: { readonly id: string; readonly attempts: number }, outcome: Outcome) =>
    queries.settle(job, outcome).pipe(
      Effect.retry(Schedule.upTo(Schedule.spaced("1 second"), { duration: lockExpiration })),
      Effect.ignore,
      Effect.andThen(Effect.ignoreCause(Scope.close(lock, Exit.interrupt())))
    )

  const take: Service["take"] = Effect.fnUntraced(function*(options) {
    const base = yield* Effect.orDie(Effect.retry(connect, Schedule.spaced("1 second")))
    while (!leaving.isOpen()) {
      const lock = yield* Scope.make()
      yield* Effect.addFinalizer(() => Effect.ignoreCause(Scope.close(lock, Exit.interrupt())))
      const job = yield* Effect.raceFirst(Scope.provide(base.take({ ...options, ...unlimited }), lock), leaving.await)
      if (job === undefined || leaving.isOpen()) yield* Effect.ignoreCause(Scope.close(lock, Exit.interrupt()))
      else if (job.attempts > options.maxAttempts) {
        yield* settle(lock, job, { _tag: "Dead", error: "the node stopped during the attempt" })
      } else {
        return yield* Effect.acquireRelease(
          Effect.sync(() => (running++, idle.closeUnsafe(), job)),
          (_, exit) =>
            Settlement.outcomeOf(exit, job.attempts, options).pipe(
              Effect.flatMap((outcome) => settle(lock, job, outcome)),
              Effect.map(() => --running === 0 && idle.openUnsafe())
            )
        )
      }
    }
    return yield* Effect.never
  })
  return { take, handOver: Effect.andThen(leaving.open, idle.await) }
}

/** Returns an effect that creates the table if necessary. */
const makeConnect = Effect.fnUntraced(function*({ label, pollInterval = "250 millis" }: Options) {
  const context = yield* Effect.context<SqlClient | Scope.Scope>()
  let base: Base | undefined
  const create = PersistedQueue.makeStoreSql({
    tableName: PostgresQueries.table,
    pollInterval,
    lockRefreshInterval: "10 seconds",
    lockExpiration
  }).pipe(
    Effect.tap(Effect.flatMap(SqlClient, PostgresQueries.createIndexes)),
    // During an outage, Effect's store would log a warning for each queue twice a second.
    Effect.provideService(References.MinimumLogLevel, "Error"),
    Effect.provideContext(context),
    Effect.catchDefect(Effect.fail),
    Effect.mapBoth({ onFailure: (error) => toStoreError(label, error), onSuccess: (created) => base = created })
  )
  // Cache a failure briefly, so that callers do not each wait for a connection timeout.
  const attempt = yield* Effect.cachedWithTTL(Effect.uninterruptible(create), 500)
  return { connect: Effect.suspend(() => base === undefined ? attempt : Effect.succeed(base)) }
})

/** Runs `check` every second, and logs when it starts or stops failing. */
const monitor = Effect.fnUntraced(function*(check: Effect.Effect<void, JobStoreError>) {
  for (let wasUp = true;;) {
    const error = yield* Effect.match(check, { onFailure: ({ message }) => message, onSuccess: () => undefined })
    if (wasUp && error !== undefined) {
      yield* Effect.annotateLogs(Effect.logError("the job queue is unavailable"), { error })
    }
    if (!wasUp && error === undefined) yield* Effect.logInfo("the job queue is available again")
    wasUp = error === undefined
    yield* Effect.sleep("1 second")
  }
})

export const make = Effect.fnUntraced(function*(
  options: Options
): Effect.fn.Return<Service, never, SqlClient | Scope.Scope> {
  const { isReporter, label, maxPending = 10_000_000 } = options
  const sql = yield* SqlClient
  const queries = PostgresQueries.make(sql, Duration.toSeconds(lockExpiration))
  const { connect } = yield* makeConnect(options)
  const run = <A, E>(use: (base: Base) => Effect.Effect<A, E>): Effect.Effect<A, JobStoreError> =>
    Effect.flatMap(connect, (base) =>
      // Effect reports a failed commit or rollback as a defect.
      Effect.catchCause(use(base), (cause) => Effect.fail(toStoreError(label, Cause.squash(cause)))))
  const due = run(() => queries.queues)
  const { announce, queues } = StoreRules.makeAnnouncer(Effect.orElseSucceed(due, () => []))
  let isFull = false

  const enqueue: Service["enqueue"] = Effect.fnUntraced(function*(job) {
    yield* StoreRules.encode(job.element)
    if (isFull) yield* checkSize
    if (isFull) return yield* StoreRules.queueFull()
    const duplicate = yield* run((base) => {
      const add = Effect.as(base.offer({ ...job, element: job.element ?? null }), false)
      if (!job.isCustomId) return add
      return sql.withTransaction(
        Effect.flatMap(queries.lockId(job.id), (exists) => exists ? Effect.succeed(true) : add)
      )
    })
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
  yield* Effect.forkScoped(monitor(Effect.map(due, (names) => names.forEach(announce))))
  const maintain = Effect.andThen(Effect.ignore(cleanup(StoreRules.retention)), checkSize)
  yield* Effect.forkScoped(Effect.forever(Effect.delay(maintain, StoreRules.expiryInterval)))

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
    ...makeClaims(connect, queries),
    enqueue,
    offer: StoreRules.toOffer(enqueue),
    cleanup,
    queues,
    get: (id) => run(() => queries.get(id)),
    list: (filter) => run(() => queries.list(filter)),
    counts: (scope) =>
      Effect.flatMap(isReporter, (reports) => reports || scope === "cluster" ? counts : Effect.succeed([])),
    retry: change("retry"),
    cancel: change("cancel")
  }
})
