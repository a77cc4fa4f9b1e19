/** Runs the pure scheduler for a year, under masters that fail between any two steps, and checks the outcome against
 * `Oracle`. */
import * as Result from "effect/Result"
import * as Manifest from "../../../../src/contract/Manifest.ts"
import * as Schedules from "../../../../src/contract/options/Schedules.ts"
import * as Timetable from "../../../../src/library/cluster/Timetable.ts"
import * as Prng from "../../../../src/library/swim/Prng.ts"
import type { LiveSchedule } from "../../../../src/platform/jobs/schedule/LiveSchedules.ts"
import * as ScheduleRecord from "../../../../src/platform/jobs/schedule/ScheduleRecord.ts"
import type * as ScheduleState from "../../../../src/platform/jobs/schedule/ScheduleState.ts"
import * as Oracle from "./Oracle.ts"

const { day, hour, minute } = Oracle
const start = Date.parse("2027-01-01T00:00:07Z")
/** The most by which a master's clock is wrong. */
const skewMs = 2000

export interface Scenario extends Pick<Schedules.Schedule, "missed" | "missedWindowMs" | "overlap"> {
  readonly seed: number
  readonly expression: Oracle.Expression
  readonly zone: Oracle.Zone
  /** Default: 365. */
  readonly days?: number
}

const endOf = ({ days = 365 }: Scenario): number => start + days * day

export type Scheduler = Pick<typeof ScheduleState, "step" | "confirm" | "dueAt" | "runsToCheck">

interface Run {
  readonly enqueuedAt: number
  readonly finishedAt: number
}

interface History {
  /** Runs by scheduled time, in the order in which they were enqueued. */
  readonly runs: Map<number, Run>
  readonly skips: Array<ScheduleState.Skipped & { readonly decidedAt: number }>
  /** The periods without a master. */
  readonly outages: Array<readonly [from: number, to: number]>
  /** The times at which the record changed from not listing a run to listing it. */
  readonly accepted: Map<number, number>
  readonly problems: Array<string>
  record: ScheduleRecord.ScheduleRecord
}

const iso = (time: number) => new Date(time).toISOString()

const simulate = (scheduler: Scheduler, scenario: Scenario): History => {
  const { expression: { cron }, seed, zone, ...policies } = scenario
  const end = endOf(scenario)
  const prng = Prng.make(seed)
  const random = () => Prng.float(prng)
  const settings = Schedules.withDefaults({ cron, timezone: zone.name, ...policies })
  const timetable = Result.succeed(Result.getOrThrow(Timetable.parse(settings)))
  const schedules: ReadonlyArray<LiveSchedule> = [{
    ...settings,
    function: "report",
    key: "key",
    since: start,
    timetable
  }]
  const record = ScheduleRecord.empty(Manifest.FunctionName.make("report"))
  const history: History = { runs: new Map(), skips: [], outages: [], accepted: new Map(), problems: [], record }
  const { accepted, outages, problems, runs, skips } = history
  let time = start
  let skew = 0
  const store = (next: ScheduleRecord.ScheduleRecord) => {
    history.record = ScheduleRecord.merge(history.record, next)
  }
  /** Half of all failures are ordinary failovers, and the rest are outages of up to three days. */
  const fails = (): boolean => {
    if (time > end || random() > 0.03) return false
    const from = time
    time += Math.floor(random() * (random() < 0.5 ? 20_000 : random() < 0.7 ? 3 * hour : 3 * day))
    outages.push([from, time])
    skew = Math.floor((2 * random() - 1) * skewMs)
    return true
  }
  const enqueue = (scheduled: number) => {
    const known = runs.get(scheduled)
    // The store ignores an ID that it has seen, but forgets finished jobs after a while.
    if (known !== undefined && time - known.finishedAt > 14 * day) problems.push(`${iso(scheduled)} ran twice`)
    const durationMs = Math.floor(random() * (random() < 0.9 ? minute : 2 * day))
    runs.set(scheduled, known ?? { enqueuedAt: time, finishedAt: time + durationMs })
  }
  const isRunning = (scheduled: number) => (runs.get(scheduled)?.finishedAt ?? 0) > time
  const pass = () => {
    const now = time + skew
    const checked = scheduler.runsToCheck(history.record, schedules, now)
    const input = { schedules, now, busy: new Set(checked.filter(([, run]) => isRunning(run)).map(([{ key }]) => key)) }
    const steps = [scheduler.step(history.record, input)]
    for (let [step] = steps; step?.hasMore; step = steps.at(-1)) steps.push(scheduler.step(step.record, input))
    if (fails()) return
    store(steps.at(-1)?.record ?? history.record)
    skips.push(...steps.flatMap(({ skipped }) => skipped.map((skip) => ({ ...skip, decidedAt: time }))))
    const { starting = [], waiting = [] } = history.record.schedules[0] ?? {}
    for (const run of [...starting, ...waiting]) if (!accepted.has(run)) accepted.set(run, time)
    for (const run of starting) {
      if (fails()) return
      enqueue(run)
    }
    if (starting.length > 0) return fails() ? undefined : store(scheduler.confirm(history.record))
    // Polls that would find the last run unfinished change nothing, so the simulation leaves them out.
    const idle = { ...history.record, schedules: history.record.schedules.map((each) => ({ ...each, waiting: [] })) }
    const finishedAt = runs.get(history.record.schedules[0]?.last ?? 0)?.finishedAt ?? 0
    const wakeAt = Math.min(scheduler.dueAt(idle, schedules, now) - skew, waiting.length > 0 ? finishedAt : Infinity)
    time = Math.max(time + 1, wakeAt)
  }
  for (let passes = 0; time < end + day && passes < 20_000; passes++) pass()
  return history
}

/** Checks that every scheduled time either ran or was reported as skipped, and that nothing else did. */
const checkAccounting = (expected: ReadonlyArray<number>, { problems, record, runs, skips }: History): void => {
  const reported = skips.flatMap(({ count, from, to }) => {
    const covered = expected.filter((time) => time >= from && time <= to)
    if (covered.length !== count) problems.push(`the skip at ${iso(from)} counts ${count} of ${covered.length} runs`)
    return covered
  })
  const { runs: counted, skipped, starting = [], waiting = [] } = record.schedules[0] ?? {}
  const outcomes = Map.groupBy([...runs.keys(), ...reported, ...starting, ...waiting], (time) => time)
  for (const time of expected) {
    const count = outcomes.get(time)?.length ?? 0
    if (count !== 1) problems.push(`${iso(time)} has ${count} outcomes`)
    outcomes.delete(time)
  }
  for (const time of outcomes.keys()) problems.push(`${iso(time)} is not a scheduled time`)
  if (counted !== runs.size) problems.push(`the record counts ${counted} of ${runs.size} runs`)
  const total = (skipped?.missed ?? 0) + (skipped?.overlap ?? 0)
  if (total !== reported.length) problems.push(`the record counts ${total} of ${reported.length} skips`)
}

/** Checks that the policies allowed each run and required each skip. */
const checkPolicies = (scenario: Scenario, expected: ReadonlyArray<number>, history: History): void => {
  const { missed, missedWindowMs, overlap } = Schedules.withDefaults({ cron: "", ...scenario })
  const { accepted, outages, problems, runs, skips } = history
  /** Positive if a run is too late to start at the time `at`, by that many milliseconds. */
  const excess = (time: number, at: number) =>
    at - Math.min(
      time + (missed === "none" ? minute : missedWindowMs),
      missed === "all" ? Infinity : expected.find((other) => other > time) ?? Infinity
    )
  let previous: readonly [number, Run] | undefined
  for (const [time, run] of runs) {
    const acceptedAt = accepted.get(time) ?? Infinity
    if (acceptedAt < time - skewMs) problems.push(`${iso(time)} ran early`)
    if (excess(time, acceptedAt) > skewMs) problems.push(`${iso(time)} ran although it was missed`)
    if (acceptedAt > time + skewMs + 10 && !outages.some(([, to]) => Math.abs(acceptedAt - to) <= 10)) {
      problems.push(`${iso(time)} was late although there was a master`)
    }
    if (previous !== undefined && time < previous[0]) problems.push(`${iso(time)} ran out of order`)
    if (previous !== undefined && overlap !== "allow" && run.enqueuedAt < previous[1].finishedAt) {
      problems.push(`${iso(time)} overlapped the previous run`)
    }
    previous = [time, run]
  }
  for (const { decidedAt, from, reason, to } of skips) {
    const wasBusy = runs.values().some((run) => run.enqueuedAt <= decidedAt && decidedAt < run.finishedAt)
    const isJustified = reason === "missed" ? excess(to, decidedAt) >= -skewMs : overlap === "skip" && wasBusy
    if (!isJustified) problems.push(`${iso(from)} was skipped as ${reason} without cause`)
  }
}

export const run = (scheduler: Scheduler, scenario: Scenario) => {
  const history = simulate(scheduler, scenario)
  const through = Math.max(endOf(scenario), history.record.schedules[0]?.through ?? 0)
  const expected = Oracle.times(scenario.expression, scenario.zone, start, through)
  checkAccounting(expected, history)
  checkPolicies(scenario, expected, history)
  const { outages, problems, record, runs } = history
  return { problems, runs: runs.size, failovers: outages.length, skipped: record.schedules[0]?.skipped }
}
