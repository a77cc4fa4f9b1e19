/** Enqueues a function's scheduled runs in virtual time. `ScheduleState` decides which, as it does on a master. */
import * as Schedules from "../../contract/options/Schedules.ts"
import * as Timetable from "../../library/cluster/Timetable.ts"
import * as LiveSchedules from "../../platform/jobs/schedule/LiveSchedules.ts"
import * as ScheduleRecord from "../../platform/jobs/schedule/ScheduleRecord.ts"
import * as ScheduleState from "../../platform/jobs/schedule/ScheduleState.ts"
import type { MemoryQueue } from "./MemoryQueue.ts"
import type { Timeline } from "./Timeline.ts"
import type { Version } from "./Versions.ts"

/** Returns a function that stops the schedules. */
export const start = (timeline: Timeline, queue: MemoryQueue, version: Version): () => void => {
  const schedules = (version.options?.schedules ?? []).map((schedule): LiveSchedules.LiveSchedule => ({
    ...Schedules.withDefaults(schedule),
    function: version.name,
    key: LiveSchedules.keyOf(schedule),
    since: timeline.now(),
    timetable: Timetable.parse(schedule)
  }))
  let record = ScheduleRecord.empty(version.name)
  let cancel: () => void

  const step = (): void => {
    const now = timeline.now()
    const busy = ScheduleState.runsToCheck(record, schedules, now)
      .flatMap(([schedule, time]) => queue.isPending(LiveSchedules.runId(schedule, time)) ? [schedule.key] : [])
    const next = ScheduleState.step(record, { schedules, now, busy: new Set(busy) }).record

    for (const schedule of schedules) {
      for (const time of next.schedules.find(({ key }) => key === schedule.key)?.starting ?? []) {
        const { id, request } = LiveSchedules.toJob(schedule, time)
        queue.offer(version, id, request)
      }
    }
    record = ScheduleState.confirm(next)
    cancel = timeline.world.after(ScheduleState.dueAt(record, schedules, now) - now, step)
  }
  step()
  return () => cancel()
}
