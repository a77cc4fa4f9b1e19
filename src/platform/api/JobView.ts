/** Converts stored jobs to admin API responses, redacting any values that could be credentials. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Base64 from "effect/encoding/Base64"
import * as Result from "effect/Result"
import * as JobLink from "../../contract/protocol/JobLink.ts"
import type * as Job from "../jobs/store/Job.ts"
import type { JobStore, JobStoreError, StoredJob } from "../jobs/store/JobStore.ts"
import * as WorkflowJobs from "../jobs/store/WorkflowJobs.ts"
import type * as JobSchemas from "./JobSchemas.ts"
import { iso } from "./RolloutView.ts"

const hidden = "[hidden]"

/** The headers whose values are shown. Any other header could carry a credential. */
const harmless = new Set([
  "accept",
  "accept-encoding",
  "accept-language",
  "content-encoding",
  "content-length",
  "content-type",
  "host",
  "idempotency-key",
  "traceparent",
  "user-agent",
  "x-forwarded-for",
  "x-forwarded-host",
  "x-forwarded-proto",
  "x-request-id"
])

const isShown = (name: string): boolean => harmless.has(name) || name.startsWith("x-shoal-")

export const summarize = (job: Job.Job): JobSchemas.Job => ({
  id: job.id,
  function: job.queue,
  state: job.state,
  attempts: job.attempts,
  createdAt: iso(job.createdAt),
  updatedAt: iso(job.updatedAt),
  runAt: job.state === "waiting" ? iso(job.runAt) : null,
  error: WorkflowJobs.errorOf(job) ?? null,
  node: job.node ?? null,
  ...(job.held === true && { held: true })
})

const showBody = (base64: string): Pick<JobSchemas.Request, "body" | "bodyEncoding"> =>
  Base64.decode(base64).pipe(
    Result.flatMap((bytes) =>
      Result.try(() => new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes))
    ),
    Result.match({
      onSuccess: (body) => ({ body, bodyEncoding: "utf8" }),
      onFailure: () => ({ body: base64, bodyEncoding: "base64" })
    })
  )

const showRequest = ({ body, callback, headers, ref, url }: JobLink.Request): JobSchemas.Request => ({
  ref: ref ?? null,
  path: url.replace(/\?.*/s, (query) => query.replace(/=[^&]+/g, `=${hidden}`)),
  headers: Object.fromEntries(headers.map(([name, value]) => [name, isShown(name) ? value : hidden])),
  ...showBody(body),
  callback: URL.parse(callback ?? "")?.origin ?? null
})

export const detail = (job: StoredJob): JobSchemas.Detail => {
  const request = typeof job.element === "string" ? JobLink.decodeRequest(job.element) : undefined
  return { ...summarize(job), request: request === undefined ? null : showRequest(request) }
}

export const queues = (counts: ReadonlyArray<Job.Counts>, now: number): ReadonlyArray<JobSchemas.Queue> =>
  counts.map(({ held = 0, hidden: _, nextRunAt = now, queue, ...states }) => ({
    function: queue,
    ...states,
    ...(held > 0 && { held }),
    lagMs: Math.max(0, now - nextRunAt)
  })).sort((a, b) => a.function < b.function ? -1 : 1)

/** Subtracts the jobs that a listing hides, and omits the queues that have no others. */
export const withoutHidden = (all: ReadonlyArray<Job.Counts>): ReadonlyArray<Job.Counts> =>
  all.flatMap(({ hidden, ...counts }) => {
    if (hidden === undefined) return counts

    const waiting = counts.waiting - hidden.waiting
    const running = counts.running - hidden.running
    const succeeded = counts.succeeded - hidden.succeeded
    const cancelled = counts.cancelled - hidden.cancelled
    if (waiting + running + succeeded + cancelled + counts.dead + (counts.held ?? 0) === 0) return []
    return { ...counts, waiting, running, succeeded, cancelled, nextRunAt: waiting > 0 ? counts.nextRunAt : undefined }
  })

/** Includes the workflows' own jobs. */
export const readQueues = (store: JobStore["Service"]): Effect.Effect<ReadonlyArray<JobSchemas.Queue>, JobStoreError> =>
  Effect.zipWith(store.counts("cluster"), Clock.currentTimeMillis, queues)
