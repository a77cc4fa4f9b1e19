/** Validates schedules at deploy time. PURE. */
import * as Result from "effect/Result"
import { identity, type Schedule } from "../../../contract/options/Schedules.ts"
import * as Timetable from "../../../library/cluster/Timetable.ts"

/** Validates the schedules of one version, and pairs each with its timetable. */
export const parseAll = (
  schedules: ReadonlyArray<Schedule>
): Result.Result<ReadonlyArray<readonly [Schedule, Timetable.Timetable]>, string> =>
  Result.all(schedules.map((schedule, at) =>
    schedules.map(identity).indexOf(identity(schedule)) < at
      ? Result.fail(`the schedule "${schedule.cron}" is listed twice`)
      : Result.map(Timetable.parse(schedule), (timetable) => [schedule, timetable] as const)
  ))
