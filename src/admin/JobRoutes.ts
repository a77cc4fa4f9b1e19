/** The admin routes for listing, retrying and cancelling jobs. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Grant from "../functions/protocol/Grant.ts"
import * as JobMetrics from "../jobs/JobMetrics.ts"
import * as Job from "../jobs/store/Job.ts"
import type { JobStore, JobStoreError } from "../jobs/store/JobStore.ts"
import { AdminError, badRequest, json, maxDetail, unavailable } from "./AdminError.ts"
import { type Handlers, type RouteRequest } from "./AdminRouter.ts"
import * as JobSchemas from "./JobSchemas.ts"
import * as JobView from "./JobView.ts"
import * as Pagination from "./Pagination.ts"

type Store = JobStore["Service"]

const noJob = (id: string): AdminError =>
  new AdminError({
    status: 404,
    component: "admin",
    reason: "no-job",
    retryable: false,
    detail: `job ${id} not found (it may have expired); run \`shoal jobs list\` to see the current jobs`
  })

const wrongState = (action: string, { id, state }: Job.Job): AdminError =>
  new AdminError({
    status: 409,
    component: "admin",
    reason: "job-state",
    retryable: false,
    detail: `cannot ${action} job ${id} because its state is "${state}"`
  })

const orUnavailable = Effect.mapError(({ message }: JobStoreError) =>
  unavailable("unavailable", message.slice(0, maxDetail))
)

const orNoJob = <A>(id: string, lookup: Effect.Effect<Option.Option<A>, JobStoreError>): Effect.Effect<A, AdminError> =>
  Effect.flatMap(orUnavailable(lookup), Option.match({ onSome: Effect.succeed, onNone: () => Effect.fail(noJob(id)) }))

/** Finds the job whose ID is in the request path. Jobs outside the token's grant appear not to exist. */
const find = Effect.fnUntraced(function*(store: Store, { grant, params }: RouteRequest) {
  const id = params.id.replace(/%3A/gi, ":")
  const job = yield* orNoJob(id, store.get(id))
  return Grant.covers(grant, "functions", job.queue) ? job : yield* noJob(id)
})

const parseFilter = Effect.fnUntraced(function*(query: string): Effect.fn.Return<Job.Filter, AdminError> {
  const params = new URLSearchParams(query)
  const limit = Number(params.get("limit") ?? JobSchemas.defaultLimit)
  if (!Number.isInteger(limit) || limit < 1 || limit > Job.maxListed) {
    return yield* badRequest(`the \`limit\` parameter must be an integer from 1 to ${Job.maxListed}`)
  }
  const states = params.getAll("state")
  if (!Schema.is(Schema.Array(Job.State))(states)) {
    return yield* badRequest(`the \`state\` parameter must be one of ${Job.State.literals.join(", ")}`)
  }
  const held = params.get("held")
  if (held !== null && held !== "true" && held !== "false") {
    return yield* badRequest("the `held` parameter must be true or false")
  }
  const [, createdAt, id] = /^(\d{1,15}(?:\.\d+)?)_(.{1,255})$/.exec(params.get("after") ?? "") ?? []
  if (params.has("after") && id === undefined) return yield* badRequest("the `after` parameter is not a valid cursor")
  return {
    limit,
    queue: params.get("function") ?? undefined,
    states: states.length === 0 ? undefined : states,
    ...(held !== null && { held: held === "true" }),
    after: id === undefined ? undefined : { createdAt: Number(createdAt), id }
  }
})

const list = Effect.fnUntraced(function*(store: Store, query: string) {
  const filter = yield* parseFilter(query)
  const jobs = yield* orUnavailable(store.list(filter))
  const reply = yield* json(200, jobs.map(JobView.summarize))
  const last = jobs[filter.limit - 1]
  return last === undefined
    ? reply
    : { ...reply, headers: { [Pagination.header]: encodeURIComponent(`${last.createdAt}_${last.id}`) } }
})

const change = Effect.fnUntraced(function*(store: Store, action: "retry" | "cancel", request: RouteRequest) {
  const { id } = yield* find(store, request)
  const { changed, job } = yield* orNoJob(id, store[action](id))
  return changed ? yield* json(200, JobView.summarize(job)) : yield* wrongState(action, job)
})

export const queues = (store: Store): Effect.Effect<ReadonlyArray<JobSchemas.Queue>, JobStoreError> =>
  Effect.zipWith(store.counts("cluster"), Clock.currentTimeMillis, JobView.queues)

export const make = (store: Store): Handlers => ({
  "jobs.queues": ({ grant }) =>
    Effect.flatMap(
      orUnavailable(queues(store)),
      (all) => json(200, all.filter((queue) => Grant.covers(grant, "functions", queue.function)))
    ),
  "jobs.list": ({ query }) => list(store, query),
  "jobs.get": (request) => Effect.flatMap(find(store, request), (job) => json(200, JobView.detail(job))),
  "jobs.retry": (request) => change(store, "retry", request),
  "jobs.cancel": (request) => change(store, "cancel", request)
})

/** Updates the job gauges before each scrape. */
export const withGauges = (store: Store, scrape: Handlers["metrics"]): Handlers["metrics"] => {
  const refresh = JobMetrics.makeRefresh(store)
  return scrape && ((request) => Effect.andThen(refresh, scrape(request)))
}
