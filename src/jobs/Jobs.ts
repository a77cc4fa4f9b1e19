/** Accepts background jobs. The job runner is started lazily, when the node has its first job to run.
 *
 * The gateway receives async calls and runs the attempts. This service connects the gateway to the `JobStore`. */
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as JobLink from "../functions/protocol/JobLink.ts"
import * as JobMetrics from "./JobMetrics.ts"
import type * as JobRunner from "./JobRunner.ts"
import { JobStore, type JobStoreError } from "./store/JobStore.ts"

export interface NewJob {
  /** Becomes the job's call ID, so it is limited to 128 characters that are safe in logs and URLs. */
  readonly id: string
  readonly function: string
  readonly request: JobLink.Request
}

export class Jobs extends Context.Service<Jobs, {
  /** Succeeds once the job is durable. If a job with the same ID has not expired yet, nothing is added and
   * `duplicate` is true. The request is trusted: its headers reach the function unfiltered. */
  readonly enqueue: (job: NewJob) => Effect.Effect<{ readonly duplicate: boolean }, JobStoreError>
  /** Handles a batch of messages from the gateway. */
  readonly receive: (batch: JobLink.Batch<JobLink.ToControl>) => void
}>()("shoal/jobs/Jobs") {}

export interface Gateway {
  readonly post: (batch: JobLink.Batch<JobLink.ToGateway>) => void
  /** Completes if the gateway stops unexpectedly. */
  readonly ended: Effect.Effect<void>
}

const toRefusal = ({ message, reason }: JobStoreError): JobLink.Refusal => ({
  reason: ({
    QueueFull: "no-capacity",
    DiskFull: "no-capacity",
    TooLarge: "body-too-large",
    FeatureUnavailable: "unavailable",
    Unavailable: "unavailable"
  } as const)[reason],
  message,
  mayBeStored: reason === "Unavailable"
})

/** Tracks jobs that were sent to the gateway and are still awaiting an outcome. */
const makeDeliveries = (send: (item: JobLink.ToGateway) => void) => {
  const pending = new Map<number, (outcome: Effect.Effect<JobLink.Outcome>) => void>()
  let lastTicket = 0
  let isOpen = true
  const complete = (ticket: number, outcome: JobLink.Outcome): void => {
    const resume = pending.get(ticket)
    pending.delete(ticket)
    resume?.(Effect.succeed(outcome))
  }
  const deliver: JobRunner.Deliver = (job, attempt) =>
    Effect.callback((resume) => {
      if (!isOpen) return resume(Effect.succeed(JobLink.shed))
      pending.set(++lastTicket, resume)
      send({ _tag: "Deliver", ticket: lastTicket, job, attempt })
    })
  const close = Effect.sync(() => {
    isOpen = false
    for (const ticket of pending.keys()) complete(ticket, JobLink.shed)
  })
  return { close, complete, deliver }
}

const make = Effect.fnUntraced(function*(gateway: Gateway): Effect.fn.Return<
  Jobs["Service"],
  never,
  JobRunner.Services | Scope.Scope
> {
  const store = yield* JobStore
  const fork = yield* FiberSet.makeRuntime<never, void>()
  const send = JobLink.makeBatcher(gateway.post, setImmediate)
  const deliveries = makeDeliveries(send)
  yield* Effect.forkScoped(Effect.andThen(gateway.ended, deliveries.close))

  const runner = yield* Effect.promise(() => import("./JobRunner.ts")).pipe(
    Effect.flatMap(({ make }) => make(deliveries.deliver)),
    Effect.provideContext(yield* Effect.context<JobRunner.Services | Scope.Scope>()),
    Effect.cached
  )
  // Yielding lets the store coalesce the queue announcements for a burst of jobs.
  const watch = (name: string) => Effect.andThen(Effect.flatMap(runner, (_) => _.watch(name)), Effect.yieldNow)
  yield* Effect.forkScoped(Stream.runForEach(store.queues, watch))

  const offer = ({ delayMs = 0, function: name, id, isCustomId, request }: JobLink.Offer) =>
    store.enqueue({ name, id, element: request, isCustomId, delay: delayMs > 0 ? Duration.millis(delayMs) : undefined })
      .pipe(
        Effect.tap(({ duplicate }) => duplicate ? Effect.void : Metric.update(JobMetrics.accepted, 1)),
        Effect.tap(({ shortfall }) => shortfall === undefined ? Effect.void : Metric.update(JobMetrics.degraded, 1)),
        Effect.tapError(({ reason }) => JobMetrics.countRejection(reason))
      )

  return {
    enqueue: (job) => offer({ ...job, request: JobLink.encodeRequest(job.request), isCustomId: true }),
    receive: ({ items }) => {
      for (const item of items) {
        const { ticket } = item
        if (item._tag === "Delivered") deliveries.complete(ticket, item.outcome)
        else {
          fork(Effect.match(offer(item.offer), {
            onSuccess: ({ shortfall }) => send({ _tag: "Offered", ticket, refusal: undefined, shortfall }),
            onFailure: (error) => send({ _tag: "Offered", ticket, refusal: toRefusal(error) })
          }))
        }
      }
    }
  }
})

export const layer = (gateway: Gateway): Layer.Layer<Jobs, never, JobRunner.Services> =>
  Layer.effect(Jobs, make(gateway))
