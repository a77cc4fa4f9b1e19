/** The SQL that `PostgresStore` runs against the table of Effect's SQL store.
 *
 * That table stores the states `pending`, `completed` and `failed`, to which this module adds `cancelled`. A pending
 * job is running while it has an unexpired lock. Timestamps are in UTC. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { SqlClient } from "effect/sql/SqlClient"
import type * as Job from "./Job.ts"
import type { Outcome } from "./JobRecord.ts"
import type { StoredJob } from "./JobStore.ts"
import * as StoreRules from "./StoreRules.ts"
import * as WorkflowJobs from "./WorkflowJobs.ts"

export const table = "shoal_jobs"

type Row = Omit<Job.Job, "error"> & { readonly error: string | null }

const toJob = ({ error, ...job }: Row): Job.Job => ({ ...job, error: error ?? undefined })

const none = { waiting: 0, running: 0, succeeded: 0, dead: 0, cancelled: 0 }

/** An escape string means the same whatever `standard_conforming_strings` is. */
const quote = (text: string): string => `E'${text.replace(/['\\]/g, "\\$&")}'`

const millis = (column: string): string => `floor(extract(epoch FROM ${column}) * 1000)::float8`

/** Never null. */
const isWorkflow = `(CASE WHEN state = 'completed' THEN last_failure IS NOT DISTINCT FROM '${WorkflowJobs.successMark}'
  ELSE strpos(substr(element, 1, ${WorkflowJobs.searchLength}), ${quote(WorkflowJobs.marker)}) > 0 END)`

const indexes = { created: "(created_at)", expiry: "(state, updated_at) WHERE state <> 'pending'" }

/** Adds the indexes for listing and expiring jobs. The advisory lock prevents conflicts when several nodes start at the
 * same time. `IF NOT EXISTS` is not used, because it requires owning the table even if the index exists. */
export const createIndexes = (sql: SqlClient) =>
  sql.withTransaction(Effect.gen(function*() {
    yield* sql`SELECT pg_advisory_xact_lock(hashtext(${table}))`
    for (const [suffix, definition] of Object.entries(indexes)) {
      const name = `idx_${table}_${suffix}`
      const missing = yield* sql`SELECT 1 WHERE to_regclass(${name}) IS NULL`
      if (missing.length > 0) yield* sql.unsafe(`CREATE INDEX ${name} ON ${table} ${definition}`)
    }
  }))

const sequence = `${table}_sequence_seq`

/** Before 4.2.1, Effect's migrations leave the sequence that numbers the jobs at 32 bits. */
export const wideningStatement = `ALTER SEQUENCE ${sequence} AS bigint`

/** Marks Effect's migration for the same change as done, in a table that is waiting for it. Only the table's owner can
 * run it, and its failure would leave other roles without a queue. `widenSequence` does its work, or warns. */
export const skipWideningMigration = Effect.fnUntraced(function*(sql: SqlClient) {
  const migrations = `${table}_migrations`
  const missing = yield* sql`SELECT 1 WHERE to_regclass(${migrations}) IS NULL`
  if (missing.length > 0) return

  const waiting = yield* sql`SELECT 1 FROM ${sql(migrations)} HAVING max(migration_id) = 2`
  if (waiting.length === 0) return
  yield* sql`INSERT INTO ${sql(migrations)} (migration_id, name) VALUES (3, 'widen_sequence') ON CONFLICT DO NOTHING`
})

export const widenSequence = (sql: SqlClient) =>
  sql.withTransaction(Effect.gen(function*() {
    yield* sql`SELECT pg_advisory_xact_lock(hashtext(${table}))`
    const narrow = yield* sql`SELECT 1 FROM pg_sequence
      WHERE seqrelid = to_regclass(${sequence}) AND seqtypid = 'integer'::regtype`
    if (narrow.length > 0) yield* sql.unsafe(wideningStatement)
  }))

/** A job that this node has taken. */
export interface Claim {
  readonly id: string
  readonly attempts: number
  readonly element: unknown
}

const makeChanges = (sql: SqlClient, columns: string, state: string) => {
  const jobs = sql(table)
  const unlock = sql.literal("acquired_at = NULL, acquired_by = NULL, updated_at = NOW()")
  const later = (ms: number) => sql`visible_at = NOW() + ${ms}::float8 * INTERVAL '1 millisecond'`
  const assignments = (outcome: Outcome) => {
    switch (outcome._tag) {
      case "Succeeded":
        return sql`state = 'completed', element = 'null',
          last_failure = CASE WHEN ${sql.literal(isWorkflow)} THEN ${WorkflowJobs.successMark} ELSE last_failure END`
      case "Dead":
        return sql`state = 'failed', last_failure = ${outcome.error}`
      case "Failed":
        return sql`last_failure = ${outcome.error}, ${later(outcome.delayMs)}`
      case "Released":
        return outcome.delayMs > 0
          ? sql`attempts = attempts - 1, ${later(outcome.delayMs)}`
          : sql`attempts = attempts - 1`
    }
  }
  return {
    /** Does nothing if the job has been cancelled, claimed again or replaced. A replacement counts its attempts from the
     * start, so only its element tells it apart. If that is equal too, the attempt has done the new job's work. */
    settle: (
      { attempts, element, id }: Claim,
      outcome: Outcome
    ) => sql`UPDATE ${jobs} SET ${assignments(outcome)}, ${unlock}
        WHERE id = ${id} AND attempts = ${attempts} AND acquired_by IS NOT NULL
          AND element = ${JSON.stringify(element)}`,
    retry: (id: string) => {
      const returned = sql.literal(columns)
      return Effect.map(
        sql<Row>`UPDATE ${jobs} SET state = 'pending', visible_at = NOW(), ${unlock},
            attempts = CASE state WHEN 'pending' THEN attempts ELSE 0 END
          WHERE id = ${id} AND ${sql.literal(state)} IN ('waiting', 'dead', 'cancelled') RETURNING ${returned}`,
        (rows) => rows.map(toJob)
      )
    },
    cancel: (id: string) =>
      Effect.map(
        sql<Row>`UPDATE ${jobs} SET state = 'cancelled', ${unlock}
          WHERE id = ${id} AND state IN ('pending', 'failed') RETURNING ${sql.literal(columns)}`,
        (rows) => rows.map(toJob)
      ),
    expireCancelled: (age: Duration.Duration) => sql`DELETE FROM ${jobs}
        WHERE state = 'cancelled' AND updated_at <= NOW() - ${Duration.toSeconds(age)}::float8 * INTERVAL '1 second'`
  }
}

export const make = (sql: SqlClient, lockSeconds: number) => {
  const jobs = sql(table)
  const state = `CASE WHEN state = 'completed' THEN 'succeeded' WHEN state = 'failed' THEN 'dead'
    WHEN state = 'cancelled' THEN 'cancelled'
    WHEN acquired_at >= NOW() - INTERVAL '${lockSeconds} seconds' THEN 'running' ELSE 'waiting' END`
  const columns = `id, queue_name AS queue, ${state} AS state, attempts, last_failure AS error,
    ${millis("created_at")} AS "createdAt", ${millis("updated_at")} AS "updatedAt", ${millis("visible_at")} AS "runAt"`
  const created = sql.literal(millis("created_at"))
  return {
    ...makeChanges(sql, columns, state),
    get: (id: string) =>
      Effect.map(
        sql<Row & { element: string }>`SELECT ${sql.literal(columns)}, element FROM ${jobs} WHERE id = ${id}`,
        ([found]) =>
          Option.map(Option.fromUndefinedOr(found), (row): StoredJob => ({
            ...toJob(row),
            element: row.state === "succeeded" ? undefined : StoreRules.decode(row.element)
          }))
      ),
    /** `after.createdAt` is rounded to milliseconds, so pagination uses the exact creation time of the `after` job if
     * that job still exists. */
    list: (filter: Job.Filter, id?: string) => {
      const { after, hidesWorkflows, idPrefix, queue, queues, states } = filter
      const conditions = [
        id !== undefined && sql`id = ${id}`,
        queue !== undefined && sql`queue_name = ${queue}`,
        queues !== undefined &&
        sql`queue_name IN (SELECT jsonb_array_elements_text(${JSON.stringify(queues)}::text::jsonb))`,
        states !== undefined && sql`${sql.literal(state)} = ANY(string_to_array(${states.join()}, ','))`,
        idPrefix !== undefined && sql`starts_with(id, ${idPrefix})`,
        hidesWorkflows === true && sql`(state = 'failed' OR NOT ${sql.literal(isWorkflow)})`,
        after !== undefined && sql`COALESCE(
          (created_at, id) < ((SELECT min(created_at) FROM ${jobs} WHERE id = ${after.id}), ${after.id}),
          ${created} < ${after.createdAt})`
      ].filter((condition) => condition !== false)
      return Effect.map(
        sql<Row>`SELECT ${sql.literal(columns)} FROM ${jobs} WHERE ${sql.and(conditions)}
          ORDER BY created_at DESC, id DESC LIMIT ${StoreRules.limitOf(filter)}`,
        (rows) => rows.map(toJob)
      )
    },
    counts: Effect.map(
      sql<{ queue: string; state: Job.State; count: number; workflows: number; runAt: number }>`
        SELECT queue_name AS queue, ${sql.literal(state)} AS state, count(*)::float8 AS count,
          (count(*) FILTER (WHERE ${sql.literal(isWorkflow)}))::float8 AS workflows,
          ${sql.literal(millis("min(visible_at)"))} AS "runAt"
        FROM ${jobs} GROUP BY 1, 2`,
      (rows) =>
        StoreRules.sum(rows.map(({ count, queue, runAt, state, workflows }) => ({
          queue,
          ...none,
          [state]: count,
          ...WorkflowJobs.countHidden(state, workflows),
          nextRunAt: state === "waiting" ? runAt : undefined
        })))
    ),
    /** The queues with unfinished jobs, found with two index lookups each, and the database's time. The empty update
     * makes the query fail if the table cannot be written. */
    survey: Effect.map(
      sql<{ name: string | null; isDue: boolean; now: number }>`WITH RECURSIVE names (name) AS (
          SELECT min(queue_name) FROM ${jobs} WHERE state = 'pending'
          UNION ALL SELECT (SELECT min(queue_name) FROM ${jobs} WHERE state = 'pending' AND queue_name > name)
          FROM names WHERE name IS NOT NULL
        ), probe AS (UPDATE ${jobs} SET attempts = attempts WHERE FALSE)
        SELECT name, ${sql.literal(millis("NOW()"))} AS now,
          (SELECT min(visible_at) FROM ${jobs} WHERE state = 'pending' AND queue_name = name)
            <= NOW() + INTERVAL '1 second' AS "isDue"
        FROM names`,
      (rows) => ({
        now: rows[0]?.now ?? 0,
        queues: rows.flatMap(({ isDue, name }) => name === null ? [] : { name, isDue })
      })
    ),
    /** Restarts the locks and retry delays that began in the future, after the database's clock was set back. Longer
     * delays are left alone, so that those jobs do not run early if it is the new time that is wrong. */
    followClock: Effect.all([
      sql`UPDATE ${jobs} SET acquired_at = NOW() WHERE state = 'pending' AND acquired_at > NOW()`,
      sql`UPDATE ${jobs} SET visible_at = NOW() + (visible_at - updated_at), updated_at = NOW()
        WHERE state = 'pending' AND updated_at > NOW() AND visible_at - updated_at <= INTERVAL '90 minutes'`
    ]),
    hasPending: (count: number) =>
      Effect.map(
        sql`SELECT 1 FROM ${jobs} WHERE state = 'pending' OFFSET ${count - 1} LIMIT 1`,
        ({ length }) => length > 0
      ),
    /** Locks an ID until the transaction ends, and returns whether a job keeps that ID. */
    lockId: Effect.fnUntraced(function*(id: string, reusesId: boolean) {
      yield* sql`SELECT pg_advisory_xact_lock(hashtextextended(${id}, 0))`
      if (reusesId) yield* sql`DELETE FROM ${jobs} WHERE id = ${id} AND ${sql.literal(state)} IN ('dead', 'cancelled')`
      return (yield* sql`SELECT 1 FROM ${jobs} WHERE id = ${id}`).length > 0
    })
  }
}

export type PostgresQueries = ReturnType<typeof make>
