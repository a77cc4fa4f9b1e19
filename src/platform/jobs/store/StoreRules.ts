/** The behavior that the embedded and PostgreSQL stores share: size limits, expiry and queue announcements. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import { PersistedQueueError } from "effect/persistence/PersistedQueue"
import * as Stream from "effect/Stream"
import * as Job from "./Job.ts"
import { JobStoreError, type Service } from "./JobStore.ts"

/** How long finished jobs and dead letters are kept. */
export const retention = { timeToLive: Duration.hours(24), failedTimeToLive: Duration.days(7) }

/** After a longer absence, a node's jobs may have finished and expired elsewhere. The margin allows for clock skew. */
export const maxAbsenceMs = Duration.toMillis(retention.timeToLive) - 3_600_000

export const expiryInterval = "1 minute"

export const encode = (element: unknown): Effect.Effect<string, JobStoreError> => {
  const json = JSON.stringify(element ?? null)
  return json.length <= Job.maxElementLength ? Effect.succeed(json) : Effect.fail(
    new JobStoreError({
      reason: "TooLarge",
      message: "the job is too large; store the data elsewhere and pass a reference to it"
    })
  )
}

export const decode = (json: string): unknown => JSON.parse(json)

export const unavailable = (message: string): JobStoreError => new JobStoreError({ reason: "Unavailable", message })

export const queueFull = (): JobStoreError =>
  new JobStoreError({
    reason: "QueueFull",
    message: "the job queue is full; wait for jobs to finish, or cancel some with `shoal jobs cancel`"
  })

export const diskFull = (node: string): JobStoreError =>
  new JobStoreError({ reason: "DiskFull", message: `the disk on node ${node} is full; free up space and try again` })

export const toQueueError = (cause: JobStoreError): PersistedQueueError =>
  new PersistedQueueError({ message: cause.message, cause })

export const toOffer = (enqueue: Service["enqueue"]): Service["offer"] => (job) =>
  Effect.mapError(Effect.asVoid(enqueue(job)), toQueueError)

export const limitOf = ({ limit }: Job.Filter): number => Math.max(0, Math.min(Math.floor(limit), Job.maxListed))

const addHidden = (a: Job.Hidden | undefined, b: Job.Hidden | undefined): Job.Hidden | undefined =>
  a === undefined || b === undefined ? a ?? b : {
    waiting: a.waiting + b.waiting,
    running: a.running + b.running,
    succeeded: a.succeeded + b.succeeded,
    cancelled: a.cancelled + b.cancelled
  }

/** Combines the entries for each queue, and sorts the result by queue name. */
export const sum = (counts: ReadonlyArray<Job.Counts>): Array<Job.Counts> =>
  [...Map.groupBy(counts, ({ queue }) => queue).values()].map((entries) =>
    entries.reduce((a, b) => ({
      queue: a.queue,
      waiting: a.waiting + b.waiting,
      running: a.running + b.running,
      succeeded: a.succeeded + b.succeeded,
      dead: a.dead + b.dead,
      cancelled: a.cancelled + b.cancelled,
      ...((a.held ?? b.held) === undefined ? {} : { held: (a.held ?? 0) + (b.held ?? 0) }),
      ...((a.hidden ?? b.hidden) === undefined ? {} : { hidden: addHidden(a.hidden, b.hidden) }),
      nextRunAt: (a.nextRunAt ?? Infinity) < (b.nextRunAt ?? Infinity) ? a.nextRunAt : b.nextRunAt
    }))
  ).sort((a, b) => a.queue < b.queue ? -1 : 1)

/** Builds `JobStore.queues`. A slow subscriber receives each announced name once, however often it was announced. */
export const makeAnnouncer = (existing: Effect.Effect<Iterable<string>>) => {
  const subscribers = new Set<{ readonly names: Set<string>; readonly latch: Latch.Latch }>()
  const queues: Stream.Stream<string> = Stream.unwrap(Effect.gen(function*() {
    const subscriber = { names: new Set<string>(), latch: Latch.makeUnsafe(true) }
    const { latch, names } = subscriber
    yield* Effect.acquireRelease(
      Effect.sync(() => subscribers.add(subscriber)),
      () => Effect.sync(() => subscribers.delete(subscriber))
    )
    for (const name of yield* existing) names.add(name)
    return Stream.flattenIterable(Stream.fromEffectRepeat(Effect.map(latch.await, () => {
      const batch = [...names]
      names.clear()
      latch.closeUnsafe()
      return batch
    })))
  }))
  const announce = (name: string): void => {
    for (const { latch, names } of subscribers) {
      names.add(name)
      latch.openUnsafe()
    }
  }
  return { announce, queues }
}
