import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Redacted from "effect/Redacted"
import * as Schedule from "effect/Schedule"
import * as EmbeddedStore from "../../../src/jobs/store/EmbeddedStore.ts"
import * as JobDisk from "../../../src/jobs/store/JobDisk.ts"
import * as JobPeers from "../../../src/jobs/store/JobPeers.ts"
import type { Service } from "../../../src/jobs/store/JobStore.ts"
import * as PostgresClient from "../../../src/node/jobs/PostgresClient.ts"
import * as PostgresJobs from "../../../src/node/jobs/PostgresJobs.ts"
import { job, reach, suite, take } from "../../jobs/store/Conformance.ts"
import { LocalPostgres, password } from "../../jobs/store/LocalPostgres.ts"

const postgres = new LocalPostgres()
beforeAll(() => postgres.start())
afterAll(() => postgres.remove())

const open = Effect.fnUntraced(function*(url = postgres.url, isReporter = true) {
  const { store: embedded } = yield* EmbeddedStore.make({
    disk: JobDisk.makeMemory({ self: "n1" }),
    peers: JobPeers.none("n1")
  })
  const options = { url: Redacted.make(url), isReporter: Effect.succeed(isReporter), pollInterval: 10 }
  return { embedded, store: yield* PostgresJobs.make({ ...options, embedded }) }
})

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
