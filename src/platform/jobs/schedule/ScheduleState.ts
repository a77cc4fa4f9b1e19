/** The scheduler's decisions for one function: which runs start, wait or are skipped. PURE.
 *
 * The caller first stores the new record, then enqueues the runs in `starting`, and finally calls `confirm`. Scheduled
 * times come from the timetable and never from the previous run, so a failed run cannot stop a schedule.
 *
 * Invariant: every scheduled time that a cursor passes is enqueued, held in the record, or counted as skipped. */
import * as Result from "effect/Result"
import * as Timetable from "../../../library/cluster/Timetable.ts"
import type { LiveSchedule } from "./LiveSchedules.ts"
import type { Progress, ScheduleRecord, Skip } from "./ScheduleRecord.ts"

/** A run that is at most this late counts as on time, so that an ordinary failover does not skip it. */
const graceMs = 60_000
/** The maximum number of waiting runs per schedule. Beyond this limit, the oldest runs are skipped. */
const maxWaiting = 100
const keptSkips = 10
/** The maximum number of scheduled times that one step processes for each schedule. The limit keeps steps short after a
 * long outage. */
const maxTimes = 250
/** If the clock is more than this far behind the record's timestamp, the scheduler assumes that the clock was corrected
 * and moves the cursors back. */
const maxClockSetbackMs = 3 * 3_600_000
/** The scheduler makes the same assumption if the clock stays behind by more than this, for at least as long. */
const maxClockSkewMs = 15_000
/** How often to check whether a run has finished while another one is waiting. */
const pollMs = 500

export interface Input {
  readonly schedules: ReadonlyArray<LiveSchedule>
  /** The keys of the schedules whose last run has not finished. */
  readonly busy: ReadonlySet<string>
  readonly now: number
  /** How long `isAhead` has been true, measured without the wall clock. */
  readonly aheadForMs?: number
}

export interface Skipped extends Omit<Skip, "reason"> {
  readonly key: string
  /** `removed`: the schedule was removed while the runs were waiting. */
  readonly reason: Skip["reason"] | "removed"
}

export interface Step {
  /** The same object as the input if nothing has changed. */
  readonly record: ScheduleRecord
  readonly skipped: ReadonlyArray<Skipped>
  /** Whether more scheduled times are due. If so, the caller may step again before it stores the record. */
  readonly hasMore: boolean
}

/** Adds a skip to the front of the list. If the skip directly follows the newest entry and has the same reason, the two
 * are merged. */
const addSkip = (skips: ReadonlyArray<Skip>, skip: Skip, timetable: Timetable.Timetable): ReadonlyArray<Skip> => {
  const [newest, ...older] = skips
  return newest?.reason === skip.reason && Timetable.next(timetable, newest.to) === skip.from
    ? [{ ...newest, to: skip.to, count: newest.count + skip.count }, ...older]
    : [skip, ...skips].slice(0, keptSkips)
}

const isMissed = ({ missed, missedWindowMs }: LiveSchedule, lateMs: number, isLatest: boolean): boolean =>
  lateMs > (missed === "none" ? graceMs : missedWindowMs) || (missed !== "all" && !isLatest)

/** Applies a schedule's policies to the times that have become due. */
const advance = (progress: Progress, schedule: LiveSchedule, { busy, now }: Input) => {
  // A schedule does not advance while its runs cannot be enqueued. Times that pass in the meantime count as missed.
  if (Result.isFailure(schedule.timetable) || progress.starting.length > 0) {
    return { progress, skipped: [], hasMore: false }
  }
  const timetable = schedule.timetable.success
  const isBusy = busy.has(schedule.key) && schedule.overlap !== "allow"
  const waiting = [...progress.waiting]
  const skipped: Array<Skip> = []
  const skip = (reason: Skip["reason"], time: number, previous?: number) => {
    const open = skipped.at(-1)
    if (open?.reason !== reason || open.to !== previous) skipped.push({ reason, from: time, to: time, count: 1 })
    else skipped[skipped.length - 1] = { ...open, to: time, count: open.count + 1 }
  }
  const times = Timetable.times(timetable, progress.through)
  let { through } = progress
  let time = times.next().value
  for (let seen = 0; time <= now && seen < maxTimes; seen++) {
    const following = times.next().value
    if (isMissed(schedule, now - time, following > now)) skip("missed", time, through)
    else if (isBusy && schedule.overlap === "skip") skip("overlap", time, through)
    else if (waiting.push(time) > maxWaiting) {
      const [oldest = time] = waiting.splice(0, 1)
      skip(isBusy ? "overlap" : "missed", oldest)
    }
    through = time
    time = following
  }
  const hasMore = time <= now
  const starting = hasMore || isBusy ? [] : waiting.splice(0, schedule.overlap === "allow" ? maxWaiting : 1)
  if (through === progress.through && starting.length === 0) return { progress, skipped, hasMore }
  const totals = { ...progress.skipped }
  for (const { count, reason } of skipped) totals[reason] += count
  const skips = skipped.reduce((all, each) => addSkip(all, each, timetable), progress.skips)
  return { progress: { ...progress, through, waiting, starting, skipped: totals, skips }, skipped, hasMore }
}

/** Returns a schedule's progress. The cursor is moved past any times from before the schedule was deployed. */
const progressOf = (record: ScheduleRecord, { key, since }: LiveSchedule, now: number): Progress => {
  const known = record.schedules.find((progress) => progress.key === key)
  if (known === undefined) {
    const through = Math.min(now, Math.max(since, record.at))
    return { key, through, waiting: [], starting: [], runs: 0, skipped: { missed: 0, overlap: 0 }, skips: [] }
  }
  return since > known.through && since <= now ? { ...known, through: since } : known
}

/** Whether a record was written at a time that has not come yet, so that its cursors hold back due runs. */
export const isAhead = (record: ScheduleRecord, now: number): boolean => record.at - now > maxClockSkewMs

/** Moves the cursors back to when the clock was corrected. If a run has already been enqueued for one of the times
 * that now come again, its job ID keeps it from running twice. */
const followClock = (record: ScheduleRecord, { aheadForMs = 0, now }: Input): ScheduleRecord => {
  const isCorrected = record.at - now > maxClockSetbackMs || (isAhead(record, now) && aheadForMs >= maxClockSkewMs)
  return !isCorrected ? record : {
    ...record,
    generation: record.generation + 1,
    at: now,
    schedules: record.schedules.map((progress) => ({
      ...progress,
      through: Math.min(progress.through, now - aheadForMs),
      waiting: progress.waiting.filter((time) => time <= now - aheadForMs)
    }))
  }
}

/** Brings a record up to date with the live schedules and the clock. */
export const step = (stored: ScheduleRecord, input: Input): Step => {
  const record = followClock(stored, input)
  const results = input.schedules.map((schedule) => advance(progressOf(record, schedule, input.now), schedule, input))
  const schedules = results.map(({ progress }) => progress)
  const dropped = record.schedules.filter(({ key }) => !input.schedules.some((schedule) => schedule.key === key))
  const skipped: ReadonlyArray<Skipped> = [
    ...results.flatMap(({ progress: { key }, skipped }) => skipped.map((skip) => ({ ...skip, key }))),
    ...dropped.flatMap(({ key, starting, waiting }) =>
      [...starting, ...waiting].map((time) => ({ key, reason: "removed" as const, from: time, to: time, count: 1 }))
    )
  ]
  const isSame = record === stored && dropped.length === 0 && schedules.every((each) => stored.schedules.includes(each))
  return {
    record: isSame
      ? stored
      : { ...record, at: Math.max(record.at, input.now), revision: record.revision + 1, schedules },
    skipped,
    hasMore: results.some(({ hasMore }) => hasMore)
  }
}

/** Records that all runs in `starting` have been enqueued. */
export const confirm = (record: ScheduleRecord): ScheduleRecord => ({
  ...record,
  revision: record.revision + 1,
  schedules: record.schedules.map((progress) => {
    const last = progress.starting.at(-1)
    return last === undefined
      ? progress
      : { ...progress, starting: [], last, runs: progress.runs + progress.starting.length }
  })
})

const nextTime = ({ through }: Progress, { timetable }: LiveSchedule): number =>
  Result.isFailure(timetable) ? Infinity : Timetable.next(timetable.success, through)

/** Returns the time of the next step, or `Infinity` if no schedule will ever run. */
export const dueAt = (record: ScheduleRecord, schedules: ReadonlyArray<LiveSchedule>, now: number): number =>
  Math.min(...schedules.map((schedule) => {
    const progress = progressOf(record, schedule, now)
    return Math.min(nextTime(progress, schedule), progress.waiting.length > 0 ? now + pollMs : Infinity)
  }))

/** Lists the earlier runs that may still be in progress and could block the next run. The caller looks them up to fill
 * in `Input.busy`. */
export const runsToCheck = (
  record: ScheduleRecord,
  schedules: ReadonlyArray<LiveSchedule>,
  now: number
): ReadonlyArray<readonly [schedule: LiveSchedule, time: number]> =>
  schedules.flatMap((schedule) => {
    const progress = progressOf(record, schedule, now)
    if (progress.last === undefined || schedule.overlap === "allow") return []
    return progress.waiting.length > 0 || nextTime(progress, schedule) <= now
      ? [[schedule, progress.last] as const]
      : []
  })
