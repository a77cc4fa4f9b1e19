/** Judges the work that a call's status does not cover: scheduled runs, `waitUntil` tasks and response bodies. PURE. */
import * as Duration from "effect/Duration"
import * as Result from "effect/Result"
import type { Schedule } from "../../../contract/options/Schedules.ts"
import * as Causes from "../../../contract/protocol/Causes.ts"
import type * as Work from "../../../contract/protocol/Work.ts"
import * as Timetable from "../../../library/cluster/Timetable.ts"
import * as Aliases from "../../catalog/Aliases.ts"
import * as LiveSchedules from "../../jobs/schedule/LiveSchedules.ts"
import type { Ledger } from "../activity/Ledger.ts"
import * as Minutes from "../activity/Minutes.ts"
import * as VersionRecord from "../activity/VersionRecord.ts"
import * as WorkRecord from "../activity/WorkRecord.ts"
import * as Blame from "./Blame.ts"
import * as CallCheck from "./CallCheck.ts"
import * as Check from "./Check.ts"

type Subject = VersionRecord.VersionRecord
type Found = ReadonlyArray<{ readonly kind: Work.Kind; readonly problem: Check.Problem }>
type Streak = NonNullable<Work.Tally["streak"]>

/** The present on the ledger's clock, and in milliseconds since the Unix epoch. */
export interface Time {
  readonly now: number
  readonly unixNow: number
}

/** A run can appear to start this long before it is due, because another node's clock has started it. */
const skewMs = 5000
/** A call and its job's attempt are recorded within this time of each other. */
const slackMs = 1000

export const subjectOf = (name: string, scheduleKey: string): string => `${name} ${scheduleKey}`

export const formatMinutes = (ms: number): string =>
  Duration.format(Duration.minutes(Math.max(1, Math.round(ms / Minutes.minuteMs))))

/** Ignores a streak that ended by `coveredUntil`, because the `calls` check has reported that fault. */
const findLastingStreak = ({ streak }: Work.Tally, coveredUntil = -Infinity): Streak | undefined =>
  streak !== undefined && streak.count >= VersionRecord.minStreak &&
    streak.until - streak.since >= VersionRecord.lastingMs && streak.until > coveredUntil + slackMs
    ? streak
    : undefined

/** Whether attempts still failed when a later run was due. Until then, a retry can get the work done in time. */
const spansRuns = (schedule: Schedule, { since, until }: Streak, { now, unixNow }: Time): boolean =>
  Result.match(Timetable.parse(schedule), {
    onSuccess: (timetable) => Timetable.next(timetable, unixNow - (now - since) + skewMs) <= unixNow - (now - until),
    onFailure: () => false
  })

const judgeSchedule = (record: Subject, schedule: Schedule, time: Time): Found => {
  const { failedUntil, name } = record
  const key = LiveSchedules.keyOf(schedule)
  const kind = `schedule ${key}` as const
  const work = VersionRecord.workOf(record, kind)
  const streak = work && findLastingStreak(work, schedule.command === undefined ? failedUntil : undefined)
  if (work === undefined || streak === undefined) return []
  const age = formatMinutes(time.now - (work.succeededAt ?? streak.since))
  const report = spansRuns(schedule, streak, time) ? Check.failure : Check.warning
  const problem = report(
    "schedules",
    subjectOf(name, key),
    `the schedule "${schedule.cron}" of ${name} has not succeeded for ${age}, and its last ${streak.count} attempts failed`,
    `Find the cause with \`shoal logs ${name}\`, and test the fix with \`shoal schedules run ${name}\`.`
  )
  return [{ kind, problem }]
}

/** Returns a phrase such as "the last 5" if a kind of work keeps failing. */
const countFailures = (record: Subject, kind: Work.Kind, now: number): string | undefined => {
  const { failedUntil = -Infinity } = record
  const work = VersionRecord.workOf(record, kind)
  const streak = work && findLastingStreak(work, failedUntil)
  if (streak !== undefined) return `the last ${streak.count}`
  const affected = WorkRecord.recent(work, now).filter(({ failed, minute, succeeded }) =>
    minute > Minutes.numberOf(failedUntil) && failed >= Math.max(1, CallCheck.partial.share * (failed + succeeded))
  )
  const { failed, succeeded } = WorkRecord.sum(affected)
  const isCurrent = affected.some(({ minute }) => minute >= Minutes.numberOf(now) - 1)
  return isCurrent && affected.length >= CallCheck.partial.minutes && failed >= CallCheck.minErrors
    ? `${failed} of ${failed + succeeded} recent`
    : undefined
}

const warnings = {
  task: (name: string, count: string): Check.Problem =>
    Check.warning(
      "tasks",
      name,
      `${count} waitUntil tasks of ${name} failed`,
      `Find the cause with \`shoal logs ${name} --level warn\`.`
    ),
  body: (name: string, count: string): Check.Problem =>
    Check.warning(
      "responses",
      name,
      `${count} responses of ${name} stalled after their headers`,
      `Look for a response that ${name} never ends. If it is meant to stay open, deploy with --long-streams.`
    )
}

const judge = (record: Subject, { alias, options }: CallCheck.InUse, time: Time): ReadonlyArray<Check.Problem> => {
  const culprit = { name: record.name, version: record.version, alias }
  const schedules = alias === undefined || alias === Aliases.rollout ? options?.schedules ?? [] : []
  const found: Found = [
    ...schedules.flatMap((schedule) => judgeSchedule(record, schedule, time)),
    ...(["task", "body"] as const).flatMap((kind) => {
      const count = countFailures(record, kind, time.now)
      return count === undefined ? [] : { kind, problem: warnings[kind](record.name, count) }
    })
  ]
  return found.map(({ kind, problem }) =>
    Blame.assign(culprit, {
      ...problem,
      message: `${problem.message} (${Blame.describe(culprit)})${Causes.describe(record.causes, kind)}`,
      lastedMs: VersionRecord.lastingMs
    })
  )
}

/** Judges the versions that are in use, in the order of their names. */
export const examine = (ledger: Ledger, time: Time, find: CallCheck.FindInUse): ReadonlyArray<Check.Problem> =>
  [...ledger.names()].sort().flatMap((name) => ledger.versionsOf(name)).flatMap((record) => {
    const manifest = record.work?.some(({ failed }) => failed > 0) === true ? find(record) : undefined
    return manifest === undefined ? [] : judge(record, manifest, time)
  })

/** Whether the last attempt on record of the schedule with this subject succeeded. */
export const hasSucceeded = (
  record: Subject | undefined,
  { name, options }: CallCheck.InUse,
  subject: string
): boolean =>
  (options?.schedules ?? []).map(LiveSchedules.keyOf).some((key) => {
    const work = VersionRecord.workOf(record, `schedule ${key}`)
    return subject.startsWith(subjectOf(name, key)) && work?.succeededAt !== undefined && work.streak === undefined
  })
