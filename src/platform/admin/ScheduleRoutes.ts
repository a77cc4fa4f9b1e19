/** The admin routes for listing schedules and running them on demand. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { identity } from "effect/Function"
import * as Option from "effect/Option"
import * as Order from "effect/Order"
import * as Result from "effect/Result"
import * as Grant from "../../contract/protocol/Grant.ts"
import * as Timetable from "../../library/cluster/Timetable.ts"
import { badRequest, notFound, unavailable } from "../api/AdminError.ts"
import * as AdminResponse from "../api/AdminResponse.ts"
import type { RouteRequest } from "../api/AdminRouter.ts"
import * as Pagination from "../api/Pagination.ts"
import * as Permissions from "../api/Permissions.ts"
import * as ProjectFilter from "../api/ProjectFilter.ts"
import type * as ScheduleSchemas from "../api/ScheduleSchemas.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import type { Jobs } from "../jobs/Jobs.ts"
import * as LiveSchedules from "../jobs/schedule/LiveSchedules.ts"
import * as ScheduleRecord from "../jobs/schedule/ScheduleRecord.ts"
import type { JobStore } from "../jobs/store/JobStore.ts"

const { iso } = LiveSchedules

/** The timeout for looking up the state of a schedule's last run. */
const lookupTimeout = "1 second"

const schedulesOf = Effect.fnUntraced(function*(name: string) {
  const catalog = yield* Catalog
  yield* catalog.resolve(name, undefined)
  return LiveSchedules.of(Option.getOrUndefined(yield* catalog.describe(name)))
})

const lastRun = Effect.fnUntraced(
  function*(store: JobStore["Service"], schedule: LiveSchedules.LiveSchedule, time: number) {
    const callId = LiveSchedules.runId(schedule, time)
    const job = Option.flatten(yield* Effect.option(Effect.timeout(store.get(callId), lookupTimeout)))
    const { error, runAt = 0, state = null } = Option.getOrUndefined(job) ?? {}
    const retry = state === "waiting" && error !== undefined && { retry: { at: iso(runAt), error } }
    // A job keeps the error of an earlier attempt even after it has succeeded.
    const isResolved = state === "succeeded" || state === "cancelled"
    return { scheduledAt: iso(time), callId, state, error: isResolved ? null : error ?? null, ...retry }
  }
)

const describe = Effect.fnUntraced(function*(
  { catalog, store }: { readonly catalog: Catalog["Service"]; readonly store: JobStore["Service"] },
  schedule: LiveSchedules.LiveSchedule
): Effect.fn.Return<ScheduleSchemas.Schedule> {
  const { key, since: _, timetable, ...settings } = schedule
  const record = Option.getOrUndefined(
    yield* catalog.value(ScheduleRecord.kind, ScheduleRecord.nameOf(schedule.function))
  )
  const { last, runs = 0, skipped = { missed: 0, overlap: 0 }, skips = [], starting = [], waiting = [] } =
    record?.schedules.find((progress) => progress.key === key) ?? {}
  return {
    ...settings,
    id: key,
    ...(Result.isSuccess(timetable)
      ? { next: Timetable.preview(timetable.success, yield* Clock.currentTimeMillis) }
      : { next: [], error: timetable.failure }),
    last: last === undefined ? null : yield* lastRun(store, schedule, last),
    runs,
    waiting: waiting.length + starting.length,
    skipped,
    skips: skips.map((skip) => ({ ...skip, from: iso(skip.from), to: iso(skip.to) }))
  }
})

const cursorOf = ({ function: name, key }: LiveSchedules.LiveSchedule): string => `${name} ${key}`

export const list = Effect.fnUntraced(
  function*(store: JobStore["Service"], { grant, query }: RouteRequest<"schedules.list">) {
    const catalog = yield* Catalog
    const name = query.get("function")
    if (name !== null) yield* Permissions.require(grant, "functions", [name])
    const isWanted = (record: CatalogState.FunctionRecord): boolean =>
      ProjectFilter.matches(query, CatalogState.liveOf(record)?.options?.project)
    const all = name === null
      ? (yield* catalog.list).filter(isWanted).flatMap(LiveSchedules.of)
      : yield* schedulesOf(name)
    const visible = all.filter((schedule) => Grant.covers(grant, "functions", schedule.function))
    const { items, next } = yield* Pagination.of(query, visible.sort(Order.mapInput(Order.String, cursorOf)), cursorOf)
    const described = yield* Effect.forEach(items, (item) => describe({ catalog, store }, item), { concurrency: 16 })
    return yield* AdminResponse.page({ items: described, next }, identity)
  }
)

/** Enqueues a manual run. Manual runs ignore the schedule's policies and do not affect scheduled runs. */
export const run = Effect.fnUntraced(
  function*(enqueue: Jobs["Service"]["enqueue"], { params: { name }, payload }: RouteRequest<"schedules.run">) {
    const wanted = payload.schedule
    const all = yield* schedulesOf(name)
    if (all.length === 0) return yield* notFound(`${name} has no schedule: deploy it with --schedule "0 3 * * *"`)
    const [schedule, ...others] = all.filter(({ cron, key }) =>
      wanted === undefined || wanted === cron || wanted === key
    )
    const choices = all.map(({ cron, key }) => `"${cron}" (${key})`).join(", ")
    if (schedule === undefined) return yield* notFound(`${name} has no such schedule: choose one of ${choices}`)
    if (others.length > 0) return yield* badRequest(`${name} has several schedules: choose one of ${choices}`)
    const job = LiveSchedules.toJob(schedule, Math.floor(yield* Clock.currentTimeMillis))
    const callId = `${job.id}-manual`
    yield* Effect.mapError(enqueue({ ...job, id: callId }), ({ message }) => unavailable(message))
    return { function: name, cron: schedule.cron, callId }
  }
)
