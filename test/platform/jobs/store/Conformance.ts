/** The behavior that every `JobStore` must have. The tests use the real clock, as PostgreSQL does. */
import { assert, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as JobLink from "../../../../src/contract/protocol/JobLink.ts"
import * as WorkflowJob from "../../../../src/contract/protocol/WorkflowJob.ts"
import * as Job from "../../../../src/platform/jobs/store/Job.ts"
import { AttemptFailed, Postponed, type Service } from "../../../../src/platform/jobs/store/JobStore.ts"

const hour = Duration.hours(1)

export const job = (id: string, name = "mail") => ({ name, id, element: { id }, isCustomId: true })

export const take = (store: Service) =>
  store.take({ name: "mail", maxAttempts: 2, retryDelay: () => Effect.succeed(Duration.zero) })

const queueOf = (store: Service, backoff: Duration.Input = 0) =>
  PersistedQueue.makeFactory.pipe(
    Effect.flatMap(({ make }) =>
      make({
        name: "mail",
        schema: Schema.Struct({ id: Schema.String }),
        maxAttempts: 2,
        retrySchedule: Schedule.spaced(backoff)
      })
    ),
    Effect.provideService(PersistedQueue.PersistedQueueStore, store)
  )

type Queue = Effect.Success<ReturnType<typeof queueOf>>

const next = (queue: Queue) => queue.take((_, metadata) => Effect.succeed(metadata))

const fail = (queue: Queue, error: AttemptFailed | Postponed) => Effect.flip(queue.take(() => Effect.fail(error)))

/** Waits for a job to reach a state, since outcomes are recorded in the background. */
export const reach = (store: Service, id: string, state: Job.State) =>
  Effect.map(
    Effect.repeat(store.get(id), {
      until: Option.exists((found) => found.state === state),
      schedule: Schedule.spaced(5)
    }),
    Option.getOrThrow
  )

export const suite = <E>(open: Effect.Effect<Service, E, Scope.Scope>): void => {
  const test = (
    name: string,
    body: (store: Service) => Generator<Effect.Effect<unknown, object, Scope.Scope>, void, never>
  ) => it.live(name, () => Effect.flatMap(open, (store) => Effect.gen(() => body(store))))

  test("delivers jobs in order, each to one taker", function*(store) {
    const queue = yield* queueOf(store)
    const ids = Array.from({ length: 20 }, (_, i) => `job-${i}`)
    yield* store.enqueue(job("elsewhere", "other"))
    for (const id of ids) yield* queue.offer({ id }, { id })
    assert.deepStrictEqual(yield* queue.take((value) => Effect.succeed(value)), { id: "job-0" })
    const rest = yield* Effect.forEach(ids.slice(1), () => next(queue), { concurrency: 8 })
    assert.sameDeepMembers(rest, ids.slice(1).map((id) => ({ id, attempts: 1 })))
    assert.isUndefined((yield* reach(store, "job-19", "succeeded")).element)
  })

  test("wakes a waiting taker and announces the queue", function*(store) {
    yield* store.enqueue(job("early", "other"))
    const names = yield* Effect.forkChild(Stream.runCollect(Stream.takeUntil(store.queues, (name) => name === "mail")))
    const taker = yield* Effect.forkChild(next(yield* queueOf(store)))
    assert.deepStrictEqual(yield* Stream.runHead(store.queues), Option.some("other"))
    yield* store.enqueue(job("late"))
    assert.strictEqual((yield* Fiber.join(taker)).id, "late")
    assert.include(yield* Fiber.join(names), "mail")
  })

  test("deduplicates by ID, even concurrently and after completion", function*(store) {
    const results = yield* Effect.forEach([1, 2, 3, 4], () => store.enqueue(job("once")), { concurrency: 4 })
    assert.lengthOf(results.filter(({ duplicate }) => !duplicate), 1)
    yield* next(yield* queueOf(store))
    yield* reach(store, "once", "succeeded")
    assert.isTrue((yield* store.enqueue(job("once"))).duplicate)
  })

  test("holds a delayed job back until it is retried by hand", function*(store) {
    const queue = yield* queueOf(store)
    yield* store.enqueue({ ...job("delayed"), delay: hour })
    yield* store.enqueue(job("prompt"))
    assert.strictEqual((yield* next(queue)).id, "prompt")
    const { createdAt, runAt } = yield* reach(store, "delayed", "waiting")
    assert.closeTo(runAt - createdAt, Duration.toMillis(hour), 60_000)
    yield* store.retry("delayed")
    assert.strictEqual((yield* next(queue)).id, "delayed")
  })

  test("keeps a job that runs out of attempts as a dead letter", function*(store) {
    const queue = yield* queueOf(store)
    yield* store.enqueue(job("doomed"))
    yield* fail(queue, new AttemptFailed({ message: "first", final: false }))
    assert.include(yield* reach(store, "doomed", "waiting"), { attempts: 1, error: "first" })
    yield* fail(queue, new AttemptFailed({ message: "second\0'", final: false }))
    assert.deepInclude(yield* reach(store, "doomed", "dead"), {
      attempts: 2,
      error: "second'",
      element: { id: "doomed" }
    })
    assert.isTrue(Option.getOrThrow(yield* store.retry("doomed")).changed)
    assert.deepStrictEqual(yield* next(queue), { id: "doomed", attempts: 1 })
    yield* reach(store, "doomed", "succeeded")
    assert.isFalse(Option.getOrThrow(yield* store.retry("doomed")).changed)
  })

  test("backs off after a failure, and gives up at once on a final one", function*(store) {
    const queue = yield* queueOf(store, hour)
    yield* store.enqueue(job("slow"))
    yield* store.enqueue({ ...job("undecodable"), element: 7 })
    yield* store.enqueue(job("final"))
    yield* fail(queue, new AttemptFailed({ message: "503", final: false }))
    yield* fail(queue, new AttemptFailed({ message: "400", final: true }))
    const { runAt, updatedAt } = yield* reach(store, "slow", "waiting")
    assert.closeTo(runAt - updatedAt, Duration.toMillis(hour), 60_000)
    assert.include(yield* reach(store, "final", "dead"), { attempts: 1, error: "400" })
    assert.include((yield* reach(store, "undecodable", "dead")).error, "cannot be decoded")
    assert.strictEqual(Option.getOrThrow(yield* store.cancel("final")).job.state, "cancelled")
  })

  test("does not count interrupted or postponed attempts", function*(store) {
    const queue = yield* queueOf(store)
    yield* store.enqueue(job("patient"))
    const taker = yield* Effect.forkChild(queue.take(() => Effect.never))
    yield* reach(store, "patient", "running")
    yield* Fiber.interrupt(taker)
    yield* fail(queue, new Postponed({ delayMs: 1 }))
    yield* fail(queue, new Postponed({ delayMs: Duration.toMillis(hour) }))
    const { attempts, runAt, updatedAt } = yield* reach(store, "patient", "waiting")
    assert.strictEqual(attempts, 0)
    assert.isAbove(runAt - updatedAt, 60_000)
  })

  test("cancels waiting and running jobs", function*(store) {
    const queue = yield* queueOf(store)
    for (const id of ["waiting", "running", "last"]) yield* store.enqueue(job(id))
    assert.strictEqual(Option.getOrThrow(yield* store.cancel("waiting")).job.state, "cancelled")
    assert.strictEqual(yield* queue.take(({ id }) => Effect.as(store.cancel(id), id)), "running")
    assert.strictEqual((yield* next(queue)).id, "last")
    yield* reach(store, "last", "succeeded")
    yield* reach(store, "running", "cancelled")
    assert.isFalse(Option.getOrThrow(yield* store.cancel("last")).changed)
    for (const ask of [store.cancel, store.retry, store.get]) {
      assert.isTrue(Option.isNone<unknown>(yield* ask("unknown")))
    }
  })

  test("gives the ID of a dead or cancelled job to one new job, on request", function*(store) {
    const queue = yield* queueOf(store)
    for (const id of ["done", "dead", "cancelled", "waiting"]) yield* store.enqueue(job(id))
    yield* next(queue)
    yield* fail(queue, new AttemptFailed({ message: "400", final: true }))
    yield* store.cancel("cancelled")
    yield* Effect.all([reach(store, "done", "succeeded"), reach(store, "dead", "dead")])

    const again = (id: string, reusesId: boolean) =>
      Effect.map(store.enqueue({ ...job(id), element: "new", delay: hour, reusesId }), (_) => _.duplicate)
    for (const id of ["done", "waiting"]) assert.isTrue(yield* again(id, true))
    for (const id of ["dead", "cancelled"]) {
      assert.isTrue(yield* again(id, false))
      assert.sameMembers(yield* Effect.all([again(id, true), again(id, true)], { concurrency: 2 }), [false, true])
      const found = Option.getOrThrow(yield* store.get(id))
      assert.include(found, { state: "waiting", attempts: 0, element: "new" })
      assert.isAbove(found.runAt - found.updatedAt, 60_000)
    }
  })

  test("does not record a cancelled attempt's result for the job that has replaced it", function*(store) {
    yield* store.enqueue(job("reused"))
    const scope = yield* Scope.make()
    yield* Scope.provide(take(store), scope)
    yield* store.cancel("reused")
    yield* store.enqueue({ ...job("reused"), element: "new", reusesId: true })

    yield* Effect.exit(Effect.scoped(Effect.gen(function*() {
      assert.strictEqual((yield* take(store)).element, "new")
      yield* Scope.close(scope, Exit.void)
      yield* Effect.sleep(100)
      return yield* new AttemptFailed({ message: "400", final: true })
    })))
    const ended = Effect.repeat(store.get("reused"), {
      until: Option.exists(({ state }) => state !== "running"),
      schedule: Schedule.spaced(5)
    })
    assert.strictEqual(Option.getOrThrow(yield* ended).state, "dead")
  })

  test("can leave a workflow's jobs out of a listing, unless they are dead", function*(store) {
    const add = (id: string, request: Partial<JobLink.Request>) =>
      store.enqueue({ ...job(id), element: JobLink.encodeRequest({ url: "/", headers: [], body: "", ...request }) })
    yield* add("a-dead", { url: WorkflowJob.path })
    yield* Effect.exit(
      Effect.scoped(Effect.andThen(take(store), Effect.fail(new AttemptFailed({ message: "gone", final: true }))))
    )
    yield* reach(store, "a-dead", "dead")
    yield* add("b-lookalike", { headers: [["url", WorkflowJob.path], ["x-note", `"url":"${WorkflowJob.path}"`]] })
    for (const id of ["c-timer", "d-disarmed"]) yield* add(id, { url: WorkflowJob.path })
    yield* store.cancel("d-disarmed")

    const ids = (filter: Job.Filter) => Effect.map(store.list(filter), (jobs) => jobs.map(({ id }) => id))
    assert.deepStrictEqual(yield* ids({ limit: 2, hidesWorkflows: true }), ["b-lookalike", "a-dead"])
    assert.deepStrictEqual(yield* ids({ limit: 2 }), ["d-disarmed", "c-timer"])
  })

  test("tells a workflow's jobs from the others in every state, also after they succeed", function*(store) {
    const add = (id: string, url: string) =>
      store.enqueue({ ...job(id), element: JobLink.encodeRequest({ url, headers: [], body: "" }) })
    for (const state of ["succeeded", "dead", "cancelled", "running", "waiting"] as const) {
      for (const [id, url] of [[`own-${state}`, "/"], [`flow-${state}`, WorkflowJob.path]] as const) {
        yield* add(id, url)
        if (state === "succeeded") yield* Effect.scoped(take(store))
        if (state === "cancelled") yield* store.cancel(id)
        if (state === "running") yield* take(store)
        if (state === "dead") {
          const failure = new AttemptFailed({ message: "gone", final: true })
          yield* Effect.exit(Effect.scoped(Effect.andThen(take(store), Effect.fail(failure))))
        }
        yield* reach(store, id, state)
      }
    }

    const paged: Array<Job.Job> = []
    for (let page = 0; page < 4; page++) {
      paged.push(...yield* store.list({ limit: 2, hidesWorkflows: true, after: paged.at(-1) }))
    }
    assert.sameMembers(paged.map(({ id }) => id), ["flow-dead", ...Job.State.literals.map((state) => `own-${state}`)])
    assert.deepInclude((yield* store.counts("cluster"))[0], {
      waiting: 2,
      running: 2,
      succeeded: 2,
      dead: 2,
      cancelled: 2,
      hidden: { waiting: 1, running: 1, succeeded: 1, cancelled: 1 }
    })

    yield* store.cleanup({ timeToLive: Duration.zero, failedTimeToLive: undefined })
    const [left] = yield* store.counts("cluster")
    assert.deepStrictEqual(left?.hidden, { waiting: 1, running: 1, succeeded: 0, cancelled: 0 })
  })

  test("lists, filters, pages and counts", function*(store) {
    for (const id of ["a%1", "a%2", "ab3"]) yield* store.enqueue(job(id))
    yield* store.enqueue(job("c'4", "other"))
    yield* store.cancel("a%2")
    const ids = (filter: Partial<Job.Filter>) =>
      Effect.map(store.list({ limit: 10, ...filter }), (jobs) => jobs.map(({ id }) => id))
    assert.deepStrictEqual(yield* ids({}), ["c'4", "ab3", "a%2", "a%1"])
    assert.deepStrictEqual(yield* ids({ queue: "mail", states: ["waiting"] }), ["ab3", "a%1"])
    assert.deepStrictEqual(yield* ids({ idPrefix: "a%" }), ["a%2", "a%1"])
    assert.deepStrictEqual(yield* ids({ states: [] }), [])
    assert.deepStrictEqual(yield* ids({ queues: ["other", "absent"] }), ["c'4"])
    assert.deepStrictEqual(yield* ids({ queues: ["other", "mail"], limit: 2 }), ["c'4", "ab3"])
    assert.deepStrictEqual(yield* ids({ queues: [] }), [])
    const [, after] = yield* store.list({ limit: 2 })
    assert.deepStrictEqual(yield* ids({ after, limit: 1 }), ["a%2"])
    const [mail, other] = yield* store.counts("cluster")
    assert.include(mail, { queue: "mail", waiting: 2, running: 0, succeeded: 0, dead: 0, cancelled: 1 })
    assert.include(other, { queue: "other", waiting: 1, nextRunAt: (yield* reach(store, "c'4", "waiting")).runAt })
  })

  test("expires finished jobs before dead letters, and never unfinished ones", function*(store) {
    const queue = yield* queueOf(store)
    for (const id of ["done", "dead", "dropped", "open"]) yield* store.enqueue(job(id))
    yield* next(queue)
    yield* fail(queue, new AttemptFailed({ message: "400", final: true }))
    yield* store.cancel("dropped")
    yield* Effect.all([reach(store, "done", "succeeded"), reach(store, "dead", "dead")])
    const remaining = (timeToLive: Duration.Duration, failedTimeToLive?: Duration.Duration) =>
      Effect.andThen(
        store.cleanup({ timeToLive, failedTimeToLive }),
        Effect.map(store.list({ limit: 10 }), (jobs) => jobs.map(({ id }) => id).sort())
      )
    assert.lengthOf(yield* remaining(hour, hour), 4)
    assert.deepStrictEqual(yield* remaining(Duration.zero), ["dead", "open"])
    assert.deepStrictEqual(yield* remaining(Duration.zero, Duration.zero), ["open"])
    assert.isFalse((yield* store.enqueue(job("done"))).duplicate)
  })

  test("stores the largest element, and rejects a larger one", function*(store) {
    const element = "é\0".padEnd(Job.maxElementLength - 7, "x")
    yield* store.enqueue({ ...job("large"), element })
    assert.isTrue((yield* reach(store, "large", "waiting")).element === element)
    const error = yield* Effect.flip(store.enqueue({ ...job("larger"), element: `${element}x` }))
    assert.strictEqual(error.reason, "TooLarge")
  })

  test("finishes running jobs before handing over, and still accepts new ones", function*(store) {
    const queue = yield* queueOf(store)
    yield* store.enqueue(job("running"))
    const leaving = yield* queue.take(() =>
      Effect.tap(
        Effect.forkDetach(store.handOver, { startImmediately: true }),
        (fiber) => Effect.map(store.enqueue(job("late")), () => assert.isUndefined(fiber.pollUnsafe()))
      )
    )
    yield* Fiber.join(leaving)
    assert.strictEqual(Option.getOrThrow(yield* store.get("running")).state, "succeeded")
    assert.isTrue(Option.isNone(yield* Effect.timeoutOption(next(queue), 50)))
    yield* reach(store, "late", "waiting")
  })
}
