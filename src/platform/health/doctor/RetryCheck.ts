/** Warns about the schedules whose runs are skipped or queued while an earlier run waits to be retried. It reads the job
 * store, because the wait outlasts deploys and restarts.
 *
 * Invariants: M5 (the lookups are limited in number and in time). */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Causes from "../../../contract/protocol/Causes.ts"
import { Catalog } from "../../catalog/Catalog.ts"
import * as LiveSchedules from "../../jobs/schedule/LiveSchedules.ts"
import * as ScheduleRecord from "../../jobs/schedule/ScheduleRecord.ts"
import { JobStore } from "../../jobs/store/JobStore.ts"
import * as Maintenance from "../../placement/Maintenance.ts"
import * as Check from "./Check.ts"
import * as WorkCheck from "./WorkCheck.ts"

const maxLookups = 256
const lookupsMs = 3000

interface Blocker {
  readonly name: string
  readonly key: string
  /** The scheduled time of the run that has held up later ones. */
  readonly time: number
}

const findBlockers = ({ function: name, schedules }: ScheduleRecord.ScheduleRecord): ReadonlyArray<Blocker> =>
  schedules.flatMap(({ key, last, skips: [skip], waiting }) =>
    last !== undefined && (waiting.length > 0 || (skip?.reason === "overlap" && skip.to > last))
      ? { name, key, time: last }
      : []
  )

const judge = Effect.fnUntraced(function*({ key, name, time }: Blocker) {
  const record = Option.getOrUndefined(yield* (yield* Catalog).describe(name))
  const schedule = LiveSchedules.of(record).find((each) => each.key === key)
  if (schedule === undefined) return []
  // A store that cannot be read reports that itself.
  const found = yield* Effect.option((yield* JobStore).get(LiveSchedules.runId(schedule, time)))
  const job = Option.getOrUndefined(Option.flatten(found))
  const now = yield* Clock.currentTimeMillis
  if (job?.state !== "waiting" || job.error === undefined || job.runAt <= now) return []
  const problem = Check.warning(
    "schedules",
    WorkCheck.subjectOf(name, key),
    `the schedule "${schedule.cron}" of ${name} is stuck behind a run that will be retried in ` +
      `${WorkCheck.formatMinutes(job.runAt - now)}; reason: ${Causes.summarizeError(job.error)}`,
    `Retry it now with \`shoal jobs retry ${job.id}\`, or give it up with \`shoal jobs cancel\`.`
  )
  return [Check.about(name, problem)]
})

/** Skips the functions that are stopped, and those that have a failure among `ofCalls`. */
export const examine = Effect.fnUntraced(function*(
  ofCalls: ReadonlyArray<Check.Problem>
): Effect.fn.Return<ReadonlyArray<Check.Problem>, never, Catalog | JobStore> {
  const catalog = yield* Catalog
  const skipped = new Set(ofCalls.filter(Check.isFailure).map(({ subject }) => subject))
  for (const [name, { message }] of yield* catalog.values(Maintenance.kind)) if (message !== null) skipped.add(name)
  const blockers = [...yield* catalog.values(ScheduleRecord.kind)].flatMap(([, record]) => findBlockers(record))
    .filter(({ name }) => !skipped.has(name)).sort((a, b) => a.time - b.time).slice(0, maxLookups)
  if (blockers.length === 0) return []
  const results: Array<ReadonlyArray<Check.Problem>> = []
  yield* Effect.timeoutOption(
    Effect.forEach(blockers, (each, at) => Effect.map(judge(each), (found) => results[at] = found), {
      concurrency: 16
    }),
    lookupsMs
  )
  return results.flat()
})
