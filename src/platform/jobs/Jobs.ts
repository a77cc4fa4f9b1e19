/** Accepts background jobs. The job runner is started lazily, when the node has its first job to run.
 *
 * The gateway receives async calls and runs the attempts. This service connects the gateway to the `JobStore`. */
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { GatewayLink } from "../../contract/LinkApi.ts"
import * as JobLink from "../../contract/protocol/JobLink.ts"
import * as Background from "../../library/actor/Background.ts"
import * as Lazy from "../lazy/Lazy.ts"
import * as JobMetrics from "./JobMetrics.ts"
import * as JobPermits from "./JobPermits.ts"
import type * as JobRunner from "./JobRunner.ts"
import { JobStore, type JobStoreError } from "./store/JobStore.ts"
import * as WorkflowJobs from "./store/WorkflowJobs.ts"
import * as Unreached from "./Unreached.ts"

export interface NewJob {
  /** Becomes the job's call ID, so it is limited to 128 characters that are safe in logs and URLs. */
  readonly id: string
  readonly function: string
  readonly request: JobLink.Request
  readonly delayMs?: number | undefined
}

export class Jobs extends Context.Service<Jobs, {
  /** Succeeds once the job is durable. If a job with the same ID has not expired yet, nothing is added and
   * `duplicate` is true. The request is trusted: its headers reach the function unfiltered. */
  readonly enqueue: (job: NewJob) => Effect.Effect<{ readonly duplicate: boolean }, JobStoreError>
}>()("shoal/jobs/Jobs") {}

const toRefusal = ({ message, reason }: JobStoreError): JobLink.Refusal => ({
  reason: ({
    QueueFull: "no-capacity",
    DiskFull: "no-capacity",
    TooLarge: "body-too-large",
    Unavailable: "unavailable"
  } as const)[reason],
  message,
  mayBeStored: reason === "Unavailable"
})

/** Looks up the job that a repeated ID belongs to. That job is stored, so a failed lookup does not fail the request. */
const inspect = (store: JobStore["Service"], id: string): Effect.Effect<JobLink.Receipt["duplicate"]> =>
  Effect.match(store.get(id), {
    onFailure: () => ({}),
    onSuccess: (found) => Option.isSome(found) ? { state: found.value.state } : {}
  })

const cancel = Effect.fnUntraced(function*(
  store: JobStore["Service"],
  { function: name, id, isFromInstance }: JobLink.Cancellation
): Effect.fn.Return<JobLink.Cancelled | JobLink.Forbidden, JobStoreError> {
  const before = Option.getOrUndefined(yield* store.get(id))
  if (before?.queue !== name) return yield* Effect.as(Unreached.ruleOutJob(store, id), { state: null })

  // An engine cancels only a timer that has not fired. Until then, nothing reveals the job's ID to other code.
  if (WorkflowJobs.isOne(before)) {
    if (!isFromInstance) return { reason: "forbidden", message: WorkflowJobs.explainRefusal("cancel", before) }
    if (before.attempts > 0) return { state: null }
  }

  const change = Option.getOrUndefined(yield* store.cancel(id))
  if (change?.isUnconfirmed === true) return { state: "running" }
  if (change?.changed !== true) return { state: change?.job.state ?? null }
  return { state: change.job.attempts > before.attempts ? "running" : before.state }
})

/** Runs one attempt of a job. */
export class Delivery extends Context.Service<Delivery, JobRunner.Deliver>()("shoal/jobs/Delivery") {}

/** Hands attempts to the gateway, in batches. */
export const layerDelivery = (link: GatewayLink): Layer.Layer<Delivery> =>
  Layer.succeed(Delivery, (job, attempt) =>
    Effect.callback((resume) => {
      const done = (outcome: JobLink.Outcome = JobLink.shed) => resume(Effect.succeed(outcome))
      link.request("deliverJob", { job, attempt }, { isBatched: true }, done)
    }))

export interface Options {
  readonly link: GatewayLink
  /** How often metrics are exported, if they are. */
  readonly exportIntervalMs: number | undefined
}

const withRunner = Lazy.fromImport(() => import("./JobRunner.ts"))

const make = Effect.fnUntraced(function*({ exportIntervalMs, link }: Options): Effect.fn.Return<
  Jobs["Service"],
  never,
  Delivery | JobRunner.Services | Scope.Scope
> {
  if (exportIntervalMs !== undefined) yield* Background.fork("job metrics", JobMetrics.keepFresh(exportIntervalMs))
  const deliver = yield* Delivery
  const store = yield* JobStore
  const fork = yield* FiberSet.makeRuntime<never, void>()

  const runner = yield* Lazy.make(withRunner(({ make }) => make(deliver)))
  // Yielding lets the store coalesce the queue announcements for a burst of jobs.
  const watch = (name: string) => Effect.andThen(Effect.flatMap(runner.get, (_) => _.watch(name)), Effect.yieldNow)
  yield* Background.fork("job queue discovery", Stream.runForEach(store.queues, watch))

  const offer = ({ delayMs = 0, function: name, id, isCustomId, request }: JobLink.Offer, reusesId: boolean) =>
    store.enqueue({
      name,
      id,
      element: request,
      isCustomId,
      reusesId,
      delay: delayMs > 0 ? Duration.millis(delayMs) : undefined
    })
      .pipe(
        Effect.tap(({ duplicate }) => duplicate ? Effect.void : Metric.update(JobMetrics.accepted, 1)),
        Effect.tap(({ shortfall }) => shortfall === undefined ? Effect.void : Metric.update(JobMetrics.degraded, 1)),
        Effect.tapError(({ reason }) => JobMetrics.countRejection(reason))
      )

  const accept = Effect.fnUntraced(function*(job: JobLink.Offer): Effect.fn.Return<JobLink.Receipt, JobStoreError> {
    const { duplicate, shortfall } = yield* offer(job, job.isCustomId)
    return duplicate ? { duplicate: yield* inspect(store, job.id) } : { shortfall }
  })
  const respond = <A>(result: Effect.Effect<A, JobStoreError>, reply: { end(value: A | JobLink.Refusal): void }) =>
    fork(
      Effect.match(result, {
        onSuccess: (value) => reply.end(value),
        onFailure: (error) => reply.end(toRefusal(error))
      })
    )

  link.handle({
    offerJob: (job, reply) => respond(accept(job), reply),
    cancelJob: (job, reply) => respond(cancel(store, job), reply)
  })
  // A new master repeats a scheduled run under its ID, which must not revive a run that is dead or cancelled.
  return { enqueue: (job) => offer({ ...job, request: JobLink.encodeRequest(job.request), isCustomId: true }, false) }
})

type Dependencies = Delivery | Exclude<JobRunner.Services, JobPermits.JobPermits>

export const layer = (options: Options): Layer.Layer<Jobs | JobPermits.JobPermits, never, Dependencies> =>
  Layer.provideMerge(Layer.effect(Jobs, make(options)), JobPermits.layer)
