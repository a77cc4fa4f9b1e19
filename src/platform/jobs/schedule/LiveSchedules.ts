/** Derives a function's active schedules from its catalog record. Schedules are part of the live version, so they
 * follow deploys, rollbacks and removals automatically. PURE. */
import * as DateTime from "effect/DateTime"
import * as Base64 from "effect/encoding/Base64"
import type * as Result from "effect/Result"
import * as Manifest from "../../../contract/Manifest.ts"
import * as Schedules from "../../../contract/options/Schedules.ts"
import type * as JobLink from "../../../contract/protocol/JobLink.ts"
import * as ScheduledCall from "../../../contract/protocol/ScheduledCall.ts"
import * as Timetable from "../../../library/cluster/Timetable.ts"
import * as CatalogState from "../../catalog/CatalogState.ts"
import * as Stamp from "../../catalog/Stamp.ts"
import * as ScheduleRecord from "./ScheduleRecord.ts"

export interface LiveSchedule extends Schedules.Resolved {
  readonly function: string
  readonly key: string
  /** When the schedule last became part of the live version, in milliseconds since the Unix epoch. */
  readonly since: number
  /** Fails if the schedule bypassed validation, or if this node does not know its time zone. */
  readonly timetable: Result.Result<Timetable.Timetable, string>
}

export const keyOf = (schedule: Schedules.Schedule): string => ScheduleRecord.shortHash(Schedules.identity(schedule))

export const of = (record: CatalogState.FunctionRecord | undefined): ReadonlyArray<LiveSchedule> => {
  const current = record && CatalogState.current(record, Manifest.live)
  if (record === undefined || current === undefined) return []
  const schedulesOf = (version: string) => CatalogState.manifestOf(record, version)?.options?.schedules ?? []
  const history = record.aliases[Manifest.live] ?? []
  const byKey = new Map(schedulesOf(current.version).map((schedule) => [keyOf(schedule), schedule]))
  return Array.from(byKey, ([key, schedule]) => {
    let first = current
    for (const move of history.slice(history.indexOf(current))) {
      if (!schedulesOf(move.version).some((other) => keyOf(other) === key)) break
      first = move
    }
    // A restored alias move keeps its original time but gets a new stamp. Use the later of the two times, so that the
    // schedule starts at the restore.
    const since = Math.floor(Math.max(first.at, Stamp.timeOf(first.stamp)))
    return {
      ...Schedules.withDefaults(schedule),
      function: record.name,
      key,
      since,
      timetable: Timetable.parse(schedule)
    }
  })
}

export const iso = (time: number): string => DateTime.formatIso(DateTime.makeUnsafe(time))

/** Returns the job ID of a run, such as `report-20270131T030000Z-5f0c2a9e`. Every master derives the same ID. The final
 * part is the schedule's key, which keeps IDs unique when several of a function's schedules are due at the same
 * time. */
export const runId = (schedule: Pick<LiveSchedule, "function" | "key">, time: number): string =>
  `${schedule.function}-${iso(time).replace(/[-:]|\.000/g, "")}-${schedule.key}`

/** Describes the job that performs a run. */
export const toJob = (
  schedule: LiveSchedule,
  time: number
): Omit<JobLink.Job, "request"> & { readonly request: JobLink.Request } => {
  const body = JSON.stringify({ cron: schedule.cron, scheduledTime: time })
  const headers = [
    ["host", "localhost"],
    ["content-type", "application/json"],
    ["content-length", String(body.length)], // expressions are ASCII
    [ScheduledCall.cronHeader, schedule.cron],
    [ScheduledCall.timeHeader, iso(time)]
  ] as const
  const request = {
    origin: "http://localhost",
    url: schedule.path,
    command: schedule.command,
    headers,
    body: Base64.encode(body)
  }
  return { id: runId(schedule, time), function: schedule.function, request: { ...request, deployedAt: schedule.since } }
}
