/** Takes jobs from each function's `PersistedQueue`, sends them to the gateway to run, and records the outcomes.
 *
 * Each function has a pool of worker fibers that grows with demand, up to its concurrency limit. An idle fiber waits
 * in `take`, so no polling is needed. */
import * as Cause from "effect/Cause"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Metric from "effect/Metric"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import * as Queue from "effect/Queue"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as JobLink from "../../contract/protocol/JobLink.ts"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import * as PeerClient from "../../library/cluster/PeerClient.ts"
import * as ClusterView from "../../library/cluster/state/ClusterView.ts"
import type { Trust } from "../../library/cluster/Trust.ts"
import type * as Peers from "../../library/peers/Peers.ts"
import { Catalog } from "../catalog/Catalog.ts"
import { CatalogNode } from "../catalog/CatalogNode.ts"
import * as Cleanup from "../catalog/Cleanup.ts"
import * as JobMetrics from "./JobMetrics.ts"
import { JobPermitRpc, JobPermits, type Limit } from "./JobPermits.ts"
import * as JobPolicy from "./JobPolicy.ts"
import * as MissingFunction from "./MissingFunction.ts"
import * as Stalls from "./Stalls.ts"
import { AttemptFailed, JobStore, Postponed } from "./store/JobStore.ts"
import * as TrustGate from "./TrustGate.ts"

export type Services = Catalog | CatalogNode | ClusterManager | JobPermits | JobStore | Peers.Peers | Trust

export type Deliver = (job: JobLink.Job, attempt: number) => Effect.Effect<JobLink.Outcome>

export interface JobRunner {
  /** Starts running a function's jobs, unless they are already being run. */
  readonly watch: (name: string) => Effect.Effect<void>
}

/** The gateway enforces each function's own attempt limit (see `JobPolicy`), so the queue's limit is only a backstop. */
const maxAttempts = 1000
/** How long a claimed job waits for a permit. This also limits how long a waiting job can delay the node's shutdown. */
const permitTimeout = "10 seconds"
/** How long a worker fiber pauses after a job is shed or the store fails. */
const pause = Effect.sleep("250 millis")

interface Pool {
  readonly name: string
  /** The outcomes that have not been added to the metrics yet. */
  readonly uncounted: Array<JobLink.Outcome["_tag"]>
  limit: number
  workers: number
  running: number
  readonly fibers: Set<Fiber.Fiber<void>>
  /** Whether the store has announced a job since the last cleanup began. */
  hasNews: boolean
}

const labels = { Done: "succeeded", Retry: "retried", Dead: "dead", Shed: "shed" }

/** Counts outcomes in batches, because updating a labeled metric costs about as much as running a small job. */
const count = ({ name, uncounted }: Pool): Effect.Effect<void> =>
  Effect.suspend(() =>
    Effect.forEach(
      Map.groupBy(uncounted.splice(0), (tag) => labels[tag]),
      ([outcome, { length }]) =>
        Metric.update(Metric.withAttributes(JobMetrics.attempts, { function: name, outcome }), length),
      { discard: true }
    )
  )

const noMaster: JobLink.Outcome = {
  _tag: "Shed",
  cause: "the node cannot reach the master, which enforces --job-concurrency"
}

const unknownFunction: JobLink.Outcome = {
  _tag: "Shed",
  cause: "the node does not know the function or its version, which may not have been deployed or restored yet",
  delayMs: 1000
}

const toProblem = (name: string, cause: string) => ({
  check: "jobs",
  message: `the jobs of ${name} are not starting: ${cause}`,
  remedy: `Fix the cause, and the jobs start by themselves. To drop them, run \`shoal jobs cancel ${name} --all\`.`
})

/** Creates a function that runs a delivery while holding a permit from the master. If no permit is granted, the job is
 * shed. */
const makeWithPermit = Effect.gen(function*() {
  const cluster = yield* ClusterManager
  const permits = yield* JobPermits
  const { connect } = yield* PeerClient.make(JobPermitRpc)
  const acquire = Effect.fnUntraced(function*(limit: Limit) {
    const view = yield* cluster.view
    const master = ClusterView.master(view)
    if (master?.id === view.self) return yield* Effect.as(permits.acquire(limit), true)
    if (master === undefined) return yield* Effect.fail("no master")
    const client = yield* connect({ member: master, lane: "permits" })
    return yield* Queue.take(yield* client.JobPermit(limit, { asQueue: true }))
  })
  return (limit: Limit, delivery: Effect.Effect<JobLink.Outcome>): Effect.Effect<JobLink.Outcome> =>
    acquire(limit).pipe(
      Effect.timeoutOption(permitTimeout),
      Effect.matchCauseEffect({
        onSuccess: ({ _tag }) => _tag === "Some" ? delivery : Effect.succeed(JobLink.shed),
        onFailure: () => Effect.succeed(noMaster)
      }),
      Effect.scoped
    )
})

/** Converts an outcome to the success or failure of a `take` handler, which the store then records. */
const settle = (
  job: JobLink.Job,
  attempt: number,
  outcome: JobLink.Outcome
): Effect.Effect<void, AttemptFailed | Postponed> => {
  if (outcome._tag === "Done") return Effect.void
  // Pause before releasing the job. Otherwise, this worker would immediately take another job, which would also be
  // shed.
  if (outcome._tag === "Shed") {
    return Effect.andThen(pause, Effect.fail(new Postponed({ delayMs: outcome.delayMs ?? 0 })))
  }
  const message = JobLink.errorOf(outcome)
  const log = outcome._tag === "Dead"
    ? Effect.logError("job failed and will not be retried")
    : Effect.annotateLogs(Effect.logWarning("job failed and will be retried"), { retryInMs: outcome.delayMs })
  return Effect.andThen(
    Effect.annotateLogs(log, { function: job.function, callId: job.id, attempt, cause: message }),
    Effect.fail(new AttemptFailed({ message, final: outcome._tag === "Dead" }))
  )
}

/** Opens a pool for each queue, and closes it once its function has been removed and its last job has ended. */
const makePools = Effect.fnUntraced(function*(addWorker: (pool: Pool) => Effect.Effect<void>) {
  const store = yield* JobStore
  const { recordStore } = yield* CatalogNode
  const pools = new Map<string, Pool>()

  const sweep = Effect.gen(function*() {
    const orphans = [...pools.values()].filter(({ name }) => Cleanup.isRemoved(recordStore, name))
    if (orphans.length === 0) return false

    for (const pool of orphans) pool.hasNews = false
    const busy = new Set(
      (yield* store.counts("node")).filter((_) => _.waiting + _.running > 0).map(({ queue }) => queue)
    )
    for (const { fibers, hasNews, name, running } of orphans) {
      if (hasNews || running > 0 || busy.has(name)) continue
      pools.delete(name)
      yield* Fiber.interruptAll([...fibers])
    }
    return orphans.some(({ name }) => pools.has(name))
  })
  // The workers report a store that fails.
  const check = yield* Cleanup.join(recordStore, "job workers", Effect.orElseSucceed(sweep, () => true))

  const watch = (name: string): Effect.Effect<void> =>
    Effect.suspend(() => {
      const known = pools.get(name)
      if (known !== undefined) {
        known.hasNews = true
        return Effect.void
      }

      const pool: Pool = { name, uncounted: [], limit: 1, workers: 0, running: 0, fibers: new Set(), hasNews: true }
      pools.set(name, pool)
      check(name)
      return addWorker(pool)
    })
  return { watch }
})

export const make = Effect.fnUntraced(function*(
  deliver: Deliver
): Effect.fn.Return<JobRunner, never, Services | Scope.Scope> {
  const scope = yield* Effect.scope
  const catalog = yield* Catalog
  const withPermit = yield* makeWithPermit
  const store = yield* JobStore
  const factory = yield* Effect.provideService(PersistedQueue.makeFactory, PersistedQueue.PersistedQueueStore, store)
  const { recordStore } = yield* CatalogNode
  const stalls = yield* Stalls.make
  const trusted = yield* TrustGate.make(TrustGate.runsJobs)

  const run = Effect.fnUntraced(function*(pool: Pool, job: JobLink.Job, attempt: number) {
    // Deliver the job even if the function is not found. The gateway checks again.
    const live = yield* Effect.orElseSucceed(catalog.resolve(pool.name, undefined), () => undefined)
    const limit = pool.limit = live === undefined ? JobPolicy.defaults.concurrency : JobPolicy.concurrency(live)
    if (pool.running >= limit || !trusted.isOpen()) return JobLink.shed
    pool.running++
    for (let added = 0; added < 2 && pool.workers < Math.min(limit, 2 * pool.running); added++) yield* addWorker(pool)
    const delivery = deliver(job, attempt)
    const isClusterWide = live?.options?.jobs?.concurrency !== undefined
    const outcome = yield* isClusterWide ? withPermit({ name: pool.name, limit }, delivery) : delivery
    pool.running--
    const missing = outcome._tag === "Dead" ? outcome.missing : undefined
    return missing === undefined || MissingFunction.isRemoved(recordStore.get(pool.name), missing)
      ? outcome
      : unknownFunction
  })

  const work = Effect.fnUntraced(function*(pool: Pool) {
    // The gateway chooses each retry delay, because the delay depends on which version ran and on the response's
    // `Retry-After` header.
    let retryDelay = Duration.zero
    const retrySchedule = Schedule.modifyDelay(Schedule.forever, () => Effect.sync(() => retryDelay))
    const queue = yield* factory.make({ name: pool.name, schema: Schema.String, maxAttempts, retrySchedule })
    const key = `jobs/stalled/${pool.name}`
    const runNext = queue.take(Effect.fnUntraced(function*(request, { attempts, id }) {
      const job = { id, function: pool.name, request }
      const outcome = yield* run(pool, job, attempts)
      if (outcome._tag !== "Shed") stalls.clear(key)
      else if (outcome.cause !== undefined) stalls.note(key, toProblem(pool.name, outcome.cause))
      if (outcome._tag === "Retry") retryDelay = Duration.millis(outcome.delayMs)
      if (pool.uncounted.push(outcome._tag) === 1) yield* Effect.forkIn(count(pool), scope)
      yield* settle(job, attempts, outcome)
    })).pipe(
      Effect.catchTag(["AttemptFailed", "Postponed"], () => Effect.void),
      Effect.catchCause((cause) => {
        const problem = toProblem(pool.name, `the job store failed: ${Cause.prettyErrors(cause)[0]?.message}`)
        stalls.note(key, { ...problem, logAs: ["cannot take jobs; retrying"] })
        return pause
      })
    )
    while (pool.workers <= pool.limit) yield* trusted.isOpen() ? runNext : trusted.await
    pool.workers--
  })

  const addWorker = (pool: Pool): Effect.Effect<void> => {
    pool.workers++
    return Effect.map(Effect.forkIn(work(pool), scope), (fiber) => {
      pool.fibers.add(fiber)
      fiber.addObserver(() => pool.fibers.delete(fiber))
    })
  }

  return yield* makePools(addWorker)
})
