/** The record of how one version of a function is doing: its last hour, and its last calls however old. Times are on the
 * ledger's clock. PURE. */
import * as CallHistogram from "../../../contract/protocol/CallHistogram.ts"
import * as CallSample from "../../../contract/protocol/CallSample.ts"
import * as Causes from "../../../contract/protocol/Causes.ts"
import type * as Work from "../../../contract/protocol/Work.ts"
import * as Minutes from "./Minutes.ts"
import * as Slowdown from "./Slowdown.ts"
import * as WorkRecord from "./WorkRecord.ts"

/** This many failures in a row count however rare the work is, once they span `lastingMs`. */
export const minStreak = 3
export const lastingMs = 60_000
/** The reports of two nodes about one call arrive within this time. */
const reportLagMs = 45_000

/** A majority is taken over at least two minutes, and over more until they hold this many calls. */
const quorum = 20
/** Callers have a timeout if this many of the last ones left, and the shortest wait is this share of the longest. */
const timeouts = { count: 5, share: 0.85 }

export interface VersionRecord {
  readonly name: string
  readonly version: string
  readonly minutes: Minutes.Minutes
  /** The latencies and status classes of each recent minute. */
  readonly latencies: ReadonlyArray<
    CallHistogram.Buckets & Pick<CallSample.CallSample, "statuses"> & { readonly minute: number }
  >
  readonly lastCalls: ReadonlyArray<CallSample.LastCall>
  /** The latest size of its largest instance. */
  readonly memoryMb: number
  /** When the present run of failed calls began. Calls that succeed end the run, unless they are a minority. */
  readonly failingSince: number | null
  /** The last failed call of the latest lasting failure, which accounts for all failed calls up to then. */
  readonly failedUntil?: number
  readonly work?: ReadonlyArray<WorkRecord.WorkRecord>
  readonly causes?: ReadonlyArray<Causes.Cause>
  readonly speed: Slowdown.State
}

export const make = (name: string, version: string, speed: Slowdown.State): VersionRecord => ({
  name,
  version,
  minutes: Minutes.empty,
  latencies: [],
  lastCalls: [],
  memoryMb: 0,
  failingSince: null,
  speed
})

export const recent = (self: VersionRecord, now: number): ReadonlyArray<Minutes.Minute> =>
  Minutes.since(self.minutes, Minutes.numberOf(now) - Minutes.recent)

export const workOf = (self: VersionRecord | undefined, kind: Work.Kind): WorkRecord.WorkRecord | undefined =>
  self?.work?.find((each) => each.kind === kind)

const hasAnswered = ({ abandoned, calls, errors }: CallSample.Figures): boolean => calls > errors + abandoned

/** Returns the time up to which the version's abandoned calls are known to finish, or still have the time to. A version
 * that has only ever finished calls while their callers waited is not given that time. */
const finishesUntil = (self: VersionRecord, now: number): number => {
  const work = workOf(self, "abandoned")
  if (work === undefined || (work.succeeded === 0 && Minutes.since(self.minutes, 0).some(hasAnswered))) return -Infinity
  const { runningAt = -Infinity, streak, succeededAt = -Infinity } = work
  const { failed, succeeded } = WorkRecord.sum(WorkRecord.recent(work, now).slice(-2))
  if (failed > succeeded && failed >= CallSample.maxLastCalls) return -Infinity
  return (streak?.count ?? 0) >= minStreak ? succeededAt : Math.max(succeededAt, runningAt) + reportLagMs
}

/** Counts the calls that were abandoned since any call last finished, if that has lasted and some are still running. */
export const countUnfinished = (self: VersionRecord, now: number): number => {
  const { runningAt = -Infinity, succeededAt = -Infinity } = workOf(self, "abandoned") ?? {}
  // A call stops counting as running shortly before its deadline.
  if (now - runningAt > 2 * reportLagMs) return 0
  const rows = Minutes.since(self.minutes, 0)
  const last = rows.findLastIndex((row) => hasAnswered(row) || row.minute <= Minutes.numberOf(succeededAt))
  const stalled = rows.slice(last + 1).filter((row) => row.stalled > 0)
  return stalled.length < minStreak ? 0 : stalled.reduce((total, row) => total + row.stalled, 0)
}

/** Lists the last calls, counting those that finish without their callers as successes. */
export const outcomesOf = (self: VersionRecord, now: number): ReadonlyArray<CallSample.LastCall> => {
  const until = finishesUntil(self, now)
  return self.lastCalls.map((call) => {
    const [at, ms, result] = call
    return result === "abandoned" && ms >= CallSample.stallMs && at <= until ? [at, ms, "ok"] : call
  })
}

/** The calls that say whether a version works. They leave out the callers that left sooner than `patienceOf`. */
export interface Evidence {
  /** Oldest first. */
  readonly calls: ReadonlyArray<CallSample.LastCall>
  /** The failed calls since the last one that succeeded. */
  readonly streak: ReadonlyArray<CallSample.LastCall>
  /** The calls of the last minutes. */
  readonly total: number
  readonly errors: number
  readonly unanswered: number
  /** Whether most of those calls failed, and the last ones have not since recovered. */
  readonly isMostlyFailing: boolean
}

export const isFailure = ([, , result]: CallSample.LastCall): boolean => result !== "ok"

/** Counts the runs of consecutive failures. */
export const countRuns = (calls: ReadonlyArray<CallSample.LastCall>): number =>
  calls.filter((call, at) => isFailure(call) && !calls.slice(Math.max(0, at - 1), at).some(isFailure)).length

/** Returns how long a caller that left must have waited to count as a failure: for seconds, and for longer than the version
 * has lately taken, because visitors also leave a long poll. They leave at any time, whereas callers that all leave
 * after the same time have timed out, even if a more patient one got a response. */
export const patienceOf = (self: VersionRecord, now: number): number => {
  const answered = self.lastCalls.filter((call) => !isFailure(call)).map(([, ms]) => ms)
  const longestMs = Math.max(0, ...recent(self, now).map(({ longestMs }) => longestMs), ...answered)
  const waits = self.lastCalls.flatMap(([, ms, result]) => result === "abandoned" ? ms : [])
  const timeoutMs = timeouts.share * Math.max(...waits)
  const hasTimeout = waits.length >= timeouts.count && Math.min(...waits) >= timeoutMs
  return Math.max(CallSample.stallMs, hasTimeout ? Math.min(longestMs, timeoutMs) : longestMs)
}

/** Counts a minute's calls whose callers left after waiting for `patienceMs`, and that did not finish. */
export const countUnanswered = (
  self: VersionRecord,
  { minute, stalled, stalledMs }: Minutes.Minute,
  { now, patienceMs }: { readonly now: number; readonly patienceMs: number }
): number => {
  if (stalled === 0 || stalledMs < stalled * patienceMs) return 0
  if (minute > Minutes.numberOf(finishesUntil(self, now))) return stalled
  return Math.min(stalled, workOf(self, "abandoned")?.minutes.find((row) => row.minute === minute)?.failed ?? 0)
}

export const evidenceOf = (self: VersionRecord, now: number): Evidence => {
  const rows = recent(self, now)
  const patienceMs = patienceOf(self, now)
  const calls = outcomesOf(self, now).filter(([, ms, result]) => result !== "abandoned" || ms >= patienceMs)
  const streak = calls.slice(calls.findLastIndex((call) => !isFailure(call)) + 1)
  const counts = { total: 0, errors: 0, unanswered: 0 }
  for (const row of rows.toReversed()) {
    if (counts.total >= quorum && row.minute < Minutes.numberOf(now) - 1) break
    const unanswered = countUnanswered(self, row, { now, patienceMs })
    counts.total += row.calls - row.abandoned + unanswered
    counts.errors += row.errors
    counts.unanswered += unanswered
  }
  const isMostlyFailing = 2 * (counts.errors + counts.unanswered) > counts.total &&
    2 * calls.filter(isFailure).length > calls.length && (streak.length > 0 || countRuns(calls) > 1)
  return { calls, streak, ...counts, isMostlyFailing }
}

const findFailingSince = (self: VersionRecord, hasWorked: boolean, now: number): number | null => {
  if (self.lastCalls.every((call) => !isFailure(call))) return null
  const { calls, isMostlyFailing, streak } = evidenceOf(self, now)
  if (isMostlyFailing) return self.failingSince ?? calls.find(isFailure)?.[0] ?? null
  const isUnbroken = streak.length === calls.length && !hasWorked
  return (isUnbroken ? self.failingSince : null) ?? streak[0]?.[0] ?? null
}

/** Returns the time of the last failed call, if the calls have been failing for `lastingMs`. */
export const findLastingFailure = (self: VersionRecord, now: number): number | undefined => {
  if (self.failingSince === null) return undefined
  const { calls, errors, isMostlyFailing, streak, unanswered } = evidenceOf(self, now)
  const [failedAt = self.failingSince] = calls.findLast(isFailure) ?? []
  const isMost = isMostlyFailing && errors + unanswered >= quorum / 2
  return failedAt - self.failingSince >= lastingMs && (streak.length >= minStreak || isMost) ? failedAt : undefined
}

/** Counts a sample toward the minute in which it arrives. */
export const add = (self: VersionRecord, sample: CallSample.CallSample, now: number): VersionRecord => {
  const minute = Minutes.numberOf(now)
  const last = Minutes.last(self.minutes)
  const isNewMinute = last?.minute !== minute
  const current = self.latencies.filter((_) => _.minute === minute)
  const buckets = CallHistogram.addBuckets(sample.latencies, ...current)
  const statuses = CallSample.addStatuses(current[0]?.statuses, sample.statuses)
  const row: Minutes.Minute = {
    minute,
    p50Ms: CallHistogram.estimate(buckets, 0.5) ?? 0,
    p99Ms: CallHistogram.estimate(buckets, 0.99) ?? 0,
    ...CallSample.addFigures(isNewMinute ? CallSample.noFigures : last, sample)
  }
  const earlier = self.latencies.filter((_) => _.minute < minute && _.minute >= minute - Minutes.recent)
  const next: VersionRecord = {
    ...self,
    minutes: Minutes.put(self.minutes, row),
    latencies: [...earlier, { minute, ...buckets, statuses }],
    ...sample.work && { work: WorkRecord.addAll(self.work ?? [], sample.work, now) },
    ...sample.causes && { causes: Causes.merge(self.causes, sample.causes) },
    lastCalls: CallSample.mergeLastCalls(self.lastCalls, sample.lastCalls),
    memoryMb: sample.memoryMb === 0 ? self.memoryMb : row.memoryMb,
    speed: isNewMinute && last !== undefined ? Slowdown.observe(self.speed, last) : self.speed
  }
  const judged = { ...next, failingSince: findFailingSince(next, hasAnswered(sample), now) }
  const failedUntil = findLastingFailure(judged, now)
  return failedUntil === undefined ? judged : { ...judged, failedUntil }
}

/** Drops the figures that are too old, except for the last minute, which `Slowdown` has yet to observe. */
export const expire = (self: VersionRecord, now: number): VersionRecord => {
  const minute = Minutes.numberOf(now)
  const lastMinute = Minutes.last(self.minutes)?.minute ?? 0
  const minutes = Minutes.update(self.minutes, Minutes.empty, Math.min(minute, lastMinute + Minutes.kept - 1))
  const latencies = self.latencies.filter((_) => _.minute >= minute - Minutes.recent)
  return minutes === self.minutes && latencies.length === self.latencies.length ? self : { ...self, minutes, latencies }
}
