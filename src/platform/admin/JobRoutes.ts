/** The admin routes for listing, retrying and cancelling jobs. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Grant from "../../contract/protocol/Grant.ts"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import * as AdminError from "../api/AdminError.ts"
import { badRequest } from "../api/AdminError.ts"
import * as AdminResponse from "../api/AdminResponse.ts"
import type { Handlers, RouteRequest } from "../api/AdminRouter.ts"
import * as JobSchemas from "../api/JobSchemas.ts"
import * as JobView from "../api/JobView.ts"
import * as ProjectFilter from "../api/ProjectFilter.ts"
import type { Catalog } from "../catalog/Catalog.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import * as Job from "../jobs/store/Job.ts"
import type { JobStore, JobStoreError } from "../jobs/store/JobStore.ts"
import * as WorkflowJobs from "../jobs/store/WorkflowJobs.ts"
import * as Unreached from "../jobs/Unreached.ts"

type Store = JobStore["Service"]
type Functions = Pick<Catalog["Service"], "isRemoved" | "list">
type JobRequest = RouteRequest<"jobs.get">

const noJob = (id: string): AdminError.AdminError =>
  AdminError.of("no-job", `job ${id} not found (it may have expired); run \`shoal jobs list\` to see the current jobs`)

const orNoJob = <A>(id: string, lookup: Effect.Effect<Option.Option<A>, JobStoreError>) =>
  Effect.flatMap(lookup, Option.match({ onSome: Effect.succeed, onNone: () => Effect.fail(noJob(id)) }))

/** Finds the job whose ID is in the request path. Jobs outside the token's grant appear not to exist. */
const find = Effect.fnUntraced(function*(store: Store, { grant, params }: JobRequest, isCancelling = false) {
  const id = params.id.replace(/%3A/gi, ":")
  const job = Option.getOrUndefined(yield* store.get(id))
  if (job !== undefined && Grant.covers(grant, "functions", job.queue)) return job

  if (isCancelling) yield* Unreached.ruleOutJob(store, id)
  return yield* noJob(id)
})

const parseFilter = Effect.fnUntraced(function*({ query }: RouteRequest<"jobs.list">) {
  const limit = Number(query.get("limit") ?? JobSchemas.defaultLimit)
  if (!Number.isInteger(limit) || limit < 1 || limit > Job.maxListed) {
    return yield* badRequest(`the \`limit\` parameter must be an integer from 1 to ${Job.maxListed}`)
  }
  const states = query.getAll("state")
  if (!Schema.is(Schema.Array(Job.State))(states)) {
    return yield* badRequest(`the \`state\` parameter must be one of ${Job.State.literals.join(", ")}`)
  }
  const held = query.get("held")
  if (held !== null && held !== "true" && held !== "false") {
    return yield* badRequest("the `held` parameter must be true or false")
  }
  const [, createdAt, id] = /^(\d{1,15}(?:\.\d+)?)_(.{1,255})$/.exec(query.get("after") ?? "") ?? []
  if (query.get("after") !== null && id === undefined) {
    return yield* badRequest("the `after` parameter is not a valid cursor")
  }
  return {
    limit,
    hidesWorkflows: true,
    queue: query.get("function") ?? undefined,
    states: states.length === 0 ? undefined : states,
    ...(held !== null && { held: held === "true" }),
    after: id === undefined ? undefined : { createdAt: Number(createdAt), id }
  } satisfies Job.Filter
})

/** Names the queues of the request's project that its token covers. As for schedules, `function` takes precedence. */
const selectQueues = Effect.fnUntraced(
  function*(store: Store, functions: Functions, { grant, query }: RouteRequest<"jobs.list">) {
    const isWhole = query.get("project") === null && grant?.functions === undefined
    if (isWhole || query.get("function") !== null) return undefined

    const records = yield* functions.list
    const owners = new Map<string, ProjectNames.Owner | undefined>(
      records.map((record) => [record.name, CatalogState.liveOf(record)?.options?.project])
    )
    // A removed function's jobs belong to no project, unless its name is that of a preview which still exists.
    const ownerOf = (name: string): ProjectNames.Owner | undefined => {
      const named = ProjectNames.previewOf(name)
      return owners.get(name) ?? (named && owners.values().find((owner) => ProjectNames.isSame(owner, named)))
    }
    return [...new Set((yield* store.counts("cluster")).map(({ queue }) => queue))]
      .filter((name) => ProjectFilter.matches(query, ownerOf(name)) && Grant.covers(grant, "functions", name))
  }
)

const change = Effect.fnUntraced(function*(store: Store, action: "retry" | "cancel", request: JobRequest) {
  const found = yield* find(store, request, action === "cancel")
  const { id } = found
  // Retrying a dead or held job lets its execution continue. Cancelling one would leave it stranded without a trace.
  const isRemedy = action === "retry" && !WorkflowJobs.isHidden(found)
  if (WorkflowJobs.isOne(found) && !isRemedy) {
    return yield* AdminError.of("job-state", WorkflowJobs.explainRefusal(action, found))
  }

  const { changed, isUnconfirmed, job } = yield* orNoJob(id, store[action](id))
  if (action === "cancel" && isUnconfirmed === true) {
    const message = Unreached.explain(`job ${id} is cancelled here, but`)
    return yield* AdminError.of("unavailable", message, { more: { isCancelledHere: true } })
  }
  if (changed) return JobView.summarize(job)
  return yield* AdminError.of("job-state", `cannot ${action} job ${job.id} because its state is "${job.state}"`)
})

export const make = (store: Store, functions: Functions): Handlers => ({
  "jobs.queues": Effect.fnUntraced(function*({ grant, query }) {
    const workflows = query.get("workflows") ?? "false"
    if (workflows !== "true" && workflows !== "false") {
      return yield* badRequest("the `workflows` parameter must be true or false")
    }

    const all = yield* store.counts("cluster")
    return JobView.queues(workflows === "true" ? all : JobView.withoutHidden(all), yield* Clock.currentTimeMillis)
      .filter((queue) => Grant.covers(grant, "functions", queue.function))
      .filter((queue) => queue.waiting + queue.running + queue.dead > 0 || !functions.isRemoved(queue.function))
  }),
  "jobs.list": Effect.fnUntraced(function*(request) {
    const filter = yield* parseFilter(request)
    const queues = yield* selectQueues(store, functions, request)
    const found = yield* store.list({ ...filter, queues })

    // The cursor must also pass the jobs that a node of 0.11.0 should not have sent, so a page can be short.
    const last = found[filter.limit - 1]
    const items = found.filter(({ queue }) => queues?.includes(queue) !== false)
    const headers = (yield* store.isPartial) ? { "X-Shoal-Partial": "true" } : undefined
    const next = last && `${last.createdAt}_${last.id}`
    return yield* AdminResponse.page({ items, next }, JobView.summarize, headers)
  }),
  "jobs.get": (request) => Effect.map(find(store, request), JobView.detail),
  "jobs.retry": (request) => change(store, "retry", request),
  "jobs.cancel": (request) => change(store, "cancel", request)
})
