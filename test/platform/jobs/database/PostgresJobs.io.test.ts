import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Schedule from "effect/Schedule"
import * as Problems from "../../../../src/library/actor/Problems.ts"
import { alwaysCurrent, Trust } from "../../../../src/library/cluster/Trust.ts"
import * as PostgresClient from "../../../../src/platform/jobs/database/PostgresClient.ts"
import * as PostgresJobs from "../../../../src/platform/jobs/database/PostgresJobs.ts"
import * as EmbeddedStore from "../../../../src/platform/jobs/store/EmbeddedStore.ts"
import * as JobDisk from "../../../../src/platform/jobs/store/JobDisk.ts"
import * as JobPeers from "../../../../src/platform/jobs/store/JobPeers.ts"
import type { Service } from "../../../../src/platform/jobs/store/JobStore.ts"
import { Defects } from "../../../simulation/lifecycle/Defects.ts"
import { job, reach, suite, take } from "../store/Conformance.ts"
import { LocalPostgres, password } from "../store/LocalPostgres.ts"

const postgres = new LocalPostgres()
beforeAll(() => postgres.start())
afterAll(() => postgres.remove())

const open = Effect.fnUntraced(
  function*(url = postgres.url, isReporter = true, peers: JobPeers.JobPeers = JobPeers.none("n1")) {
    const { store: embedded } = yield* EmbeddedStore.make({
      disk: JobDisk.makeMemory({ self: "n1" }),
      peers: JobPeers.none("n1")
    }).pipe(Effect.provideService(Trust, alwaysCurrent))
    const options = { url: Redacted.make(url), isReporter: Effect.succeed(isReporter), pollInterval: 10 }
    return { embedded, store: yield* PostgresJobs.make({ ...options, embedded, peers }) }
  }
)

const execute = (statement: string) =>
  Effect.scoped(
    Effect.flatMap(
      Effect.suspend(() => PostgresClient.make(Redacted.make(postgres.url))),
      (sql) => sql.unsafe(statement)
    )
  )

const reset = execute("DROP TABLE IF EXISTS shoal_jobs, shoal_jobs_migrations")
const openEmpty = Effect.andThen(reset, Effect.suspend(open))
const takeId = (store: Service) => Effect.scoped(Effect.map(take(store), ({ id }) => id))

/** Waits until the node's problems match. */
const awaitProblems = (pattern: RegExp) =>
  Effect.repeat(Effect.map(Problems.list, (all) => all.map(({ message }) => message).join()), {
    until: (text) => pattern.test(text),
    schedule: Schedule.spaced(20)
  })

describe("the PostgreSQL store", () => {
  suite(Effect.map(openEmpty, ({ store }) => store))

  it.live("shares jobs between nodes that start together, and counts them once", () =>
    Effect.gen(function*() {
      yield* reset
      const nodes = [(yield* open()).store, (yield* open(postgres.url, false)).store] as const
      const results = yield* Effect.forEach(nodes, (store) => store.enqueue(job("shared")), { concurrency: 2 })
      assert.lengthOf(results.filter(({ duplicate }) => duplicate), 1)
      assert.lengthOf((yield* Effect.forEach(nodes, (store) => store.counts("node"))).flat(), 1)
      assert.strictEqual(yield* takeId(nodes[1]), "shared")
    }))

  it.live("reruns a job whose lock has expired, unless that was its last attempt", () =>
    Effect.gen(function*() {
      const { store } = yield* openEmpty
      for (const id of ["1", "2"].reverse()) yield* store.enqueue(job(id))
      yield* execute(`UPDATE shoal_jobs
        SET attempts = id::int, acquired_by = gen_random_uuid(), acquired_at = NOW() - INTERVAL '1 minute'`)
      assert.strictEqual(yield* takeId(store), "1")
      assert.include((yield* reach(store, "2", "dead")).error, "node stopped")
    }))

  it.live("moves the embedded store's jobs into the database", () =>
    Effect.gen(function*() {
      const { embedded, store } = yield* openEmpty
      yield* embedded.enqueue({ ...job("old"), delay: Duration.millis(1) })
      assert.deepStrictEqual((yield* reach(store, "old", "waiting")).element, { id: "old" })
      yield* reach(embedded, "old", "succeeded")
    }))

  it.live("moves and runs jobs after a defect in each of its loops", () => {
    const defects = new Defects()
    return Effect.gen(function*() {
      const { embedded, store } = yield* openEmpty
      assert.includeMembers(yield* defects.failAll, ["job migration", "job database checks", "job database expiry"])
      yield* embedded.enqueue(job("old"))
      assert.strictEqual(yield* takeId(store), "old")
    }).pipe(Effect.provide(defects.layer))
  })

  it.live("finds and cancels a job that is still in the embedded store", () =>
    Effect.gen(function*() {
      const { embedded, store } = yield* openEmpty
      yield* embedded.enqueue({ ...job("old"), delay: Duration.hours(1) })
      assert.isTrue(Option.getOrThrow(yield* store.cancel("old")).changed)
      yield* reach(store, "old", "cancelled")
    }))

  it.live("reports peers that use the embedded store", () =>
    Effect.gen(function*() {
      const { handlers } = yield* EmbeddedStore.make({
        disk: JobDisk.makeMemory({ self: "n2" }),
        peers: JobPeers.none("n2")
      }).pipe(Effect.provideService(Trust, alwaysCurrent))
      yield* open(postgres.url, true, {
        ...JobPeers.none("n1"),
        nodes: Effect.succeed([{ id: "n2", bootId: 1 }]),
        hasAbsent: Effect.succeed(false),
        call: (_, use) => Effect.orDie(use(handlers))
      })
      yield* awaitProblems(/the embedded store is used by n2/)
    }).pipe(Effect.provide(Problems.layer)))

  /** Leaves the table as Effect 4.1.0 creates it. */
  const revertWidening = Effect.andThen(
    execute("DELETE FROM shoal_jobs_migrations WHERE migration_id > 2"),
    execute("ALTER SEQUENCE shoal_jobs_sequence_seq AS integer")
  )

  it.live("numbers more than 2^31 jobs, also in a table from an earlier release", () =>
    Effect.gen(function*() {
      yield* Effect.scoped(Effect.flatMap(openEmpty, ({ store }) => store.enqueue(job("first"))))
      yield* revertWidening
      yield* execute("ALTER SEQUENCE shoal_jobs_sequence_seq RESTART 2147483647")
      const { store } = yield* open()
      for (const id of ["last", "beyond"]) yield* store.enqueue(job(id))
      assert.deepStrictEqual(yield* Effect.replicateEffect(takeId(store), 3), ["first", "last", "beyond"])
      yield* reach(store, "beyond", "succeeded")
    }))

  it.live("works for a role that does not own the table, and reports the loss of its privileges", () =>
    Effect.gen(function*() {
      yield* Effect.scoped(Effect.flatMap(openEmpty, ({ store }) => store.enqueue(job("first"))))
      yield* revertWidening
      yield* execute(`CREATE ROLE second LOGIN PASSWORD '${password}'`)
      for (const kind of ["TABLES", "SEQUENCES"]) yield* execute(`GRANT ALL ON ALL ${kind} IN SCHEMA public TO second`)
      const { store } = yield* open(postgres.url.replace("shoal:", "second:"))
      yield* store.enqueue(job("second"))
      yield* awaitProblems(/limited to 2,147,483,647 jobs/)
      yield* execute("REVOKE INSERT ON shoal_jobs FROM second")
      const { message } = yield* Effect.flip(store.enqueue(job("third")))
      assert.match(message, /^cannot use PostgreSQL at \S+: permission denied for table shoal_jobs$/)
      yield* awaitProblems(/permission denied/)
    }).pipe(Effect.provide(Problems.layer)))

  it.live("reports a read-only database without waiting for a job, and recreates a missing table", () =>
    Effect.gen(function*() {
      const { store } = yield* openEmpty
      yield* store.enqueue(job("first"))
      const configure = (change: string) =>
        Effect.andThen(execute(`ALTER SYSTEM ${change}`), execute("SELECT pg_reload_conf()"))
      yield* configure("SET default_transaction_read_only = on")
      yield* Effect.ensuring(awaitProblems(/read-only/), Effect.orDie(configure("RESET ALL")))
      yield* awaitProblems(/^$/)
      yield* reset
      yield* Effect.retry(store.enqueue(job("after")), Schedule.spaced(50))
      assert.strictEqual(yield* takeId(store), "after")
    }).pipe(Effect.provide(Problems.layer)))

  it.live("stops polling an idle queue, and notices a job that another node adds", () =>
    Effect.gen(function*() {
      const { store } = yield* openEmpty
      yield* store.enqueue({ ...job("later"), delay: Duration.hours(1) })
      const taker = yield* Effect.forkChild(takeId(store))
      // Each poll is an update, so it fires this trigger. The survey's update is told apart by its text.
      yield* execute("CREATE SEQUENCE polls")
      yield* execute(`CREATE FUNCTION count_poll() RETURNS trigger LANGUAGE plpgsql
        AS $$BEGIN IF current_query() LIKE '%SKIP LOCKED%' THEN PERFORM nextval('polls'); END IF; RETURN NULL; END$$`)
      yield* execute("CREATE TRIGGER count_poll AFTER UPDATE ON shoal_jobs EXECUTE FUNCTION count_poll()")
      const polls = Effect.map(execute("SELECT last_value FROM polls"), ([row]) => Number(Object.values(row ?? {})[0]))
      let count = 1
      for (let before = 0; count === 1 || count !== before; count = yield* Effect.delay(polls, 500)) before = count
      yield* execute("UPDATE shoal_jobs SET visible_at = NOW()")
      assert.strictEqual(yield* Fiber.join(taker), "later")
    }))

  it.live("reports a wrong password without revealing it", () =>
    Effect.gen(function*() {
      const { store } = yield* open(postgres.url.replace(password, "hunter2"))
      const { message } = yield* Effect.flip(store.enqueue(job("denied")))
      assert.match(message, /^cannot use PostgreSQL at 127\.0\.0\.1:\d+\/postgres: password authentication failed/)
      assert.notInclude(message, "hunter2")
    }))

  it.live("reports a connection that breaks in the middle of a transaction", () =>
    Effect.gen(function*() {
      const { store } = yield* openEmpty
      yield* store.enqueue(job("first"))
      yield* execute(`CREATE OR REPLACE FUNCTION hang_up() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN PERFORM pg_terminate_backend(pg_backend_pid()); RETURN NEW; END'`)
      yield* execute("CREATE TRIGGER hang_up BEFORE INSERT ON shoal_jobs FOR EACH ROW EXECUTE FUNCTION hang_up()")
      const exit = yield* Effect.exit(store.enqueue(job("second")))
      assert.isFalse(Exit.hasDies(exit))
      assert.strictEqual((yield* Effect.flip(exit)).reason, "Unavailable")
    }))

  it.live("reports an outage, and recovers from it", () =>
    Effect.gen(function*() {
      const { store: connected } = yield* openEmpty
      yield* connected.enqueue(job("before"))
      yield* Effect.promise(() => postgres.stop())
      const { store: fresh } = yield* open()
      const taker = yield* Effect.forkChild(takeId(fresh))
      for (const store of [connected, fresh]) {
        const { message, reason } = yield* Effect.flip(store.enqueue(job("during")))
        assert.strictEqual(reason, "Unavailable")
        assert.match(message, /^cannot use PostgreSQL at .*: .*(ECONNREFUSED|terminat)/)
      }
      yield* Effect.promise(() => postgres.start())
      assert.strictEqual(yield* Fiber.join(taker), "before")
      yield* Effect.retry(connected.enqueue(job("after")), Schedule.spaced(10))
      assert.strictEqual(yield* takeId(connected), "after")
    }))
})
