/** Sums a function's records into the figures of the admin API. PURE. */
import * as CallHistogram from "../../contract/protocol/CallHistogram.ts"
import * as CallSample from "../../contract/protocol/CallSample.ts"
import type * as ActivitySchemas from "../api/ActivitySchemas.ts"
import { iso } from "../api/RolloutView.ts"
import type { Reading } from "./activity/Ledger.ts"
import * as Minutes from "./activity/Minutes.ts"
import * as VersionRecord from "./activity/VersionRecord.ts"
import * as WorkRecord from "./activity/WorkRecord.ts"
import * as CallCheck from "./doctor/CallCheck.ts"
import * as Check from "./doctor/Check.ts"

export interface Source extends Reading {
  /** This node's Unix time at `now`. */
  readonly unixMs: number
  readonly find: CallCheck.FindInUse
  /** The versions that have a running instance. */
  readonly warm: ReadonlySet<string>
}

type Records = ReadonlyArray<VersionRecord.VersionRecord>

const trendMinutes = 30

const round = (value: number): number => Math.round(value * 100) / 100

const toFigures = (
  rows: ReadonlyArray<CallSample.Figures>,
  { p50Ms, p99Ms }: Pick<ActivitySchemas.Figures, "p50Ms" | "p99Ms">
): ActivitySchemas.Figures => {
  const { abandoned, calls, errors, execMs, memoryMb, queueMs, startMs } = rows.reduce(
    CallSample.addFigures,
    CallSample.noFigures
  )
  const ifCalled = (value: number | null): number | null => calls === 0 || value === null ? null : round(value)
  return {
    calls,
    errors,
    abandoned,
    p50Ms: ifCalled(p50Ms),
    p99Ms: ifCalled(p99Ms),
    startMs: ifCalled(startMs / calls),
    queueMs: ifCalled(queueMs / calls),
    execMs: ifCalled(execMs / calls),
    memoryMb: memoryMb === 0 ? null : round(memoryMb)
  }
}

const sumRecent = ({ now, warm }: Source, records: Records): ActivitySchemas.Figures => {
  const first = Minutes.numberOf(now) - Minutes.recent
  const recent = records.flatMap(({ latencies }) => latencies.filter(({ minute }) => minute >= first))
  const buckets = recent.length === 0 ? CallHistogram.noBuckets : CallHistogram.addBuckets(...recent)
  const memoryMb = Math.max(0, ...records.filter(({ version }) => warm.has(version)).map((_) => _.memoryMb))
  const latencies = { p50Ms: CallHistogram.estimate(buckets, 0.5), p99Ms: CallHistogram.estimate(buckets, 0.99) }
  return {
    ...toFigures(records.flatMap((record) => VersionRecord.recent(record, now)), latencies),
    memoryMb: memoryMb === 0 ? null : round(memoryMb)
  }
}

/** A node's view of the calls is left out if the cluster's record already shows them failing. */
const problemsOf = ({ find, ledger, now }: Source, name: string): ReadonlyArray<Check.Problem> => {
  const judged = ledger.versionsOf(name).flatMap((record) => {
    const manifest = find(record)
    return manifest === undefined ? [] : CallCheck.judge(record, manifest, now)
  })
  const isFailing = judged.some(Check.isFailure)
  return [...judged, ...ledger.findingsOf(name).filter(({ check }) => !isFailing || check !== CallCheck.check)]
}

const healthOf = (problems: ReadonlyArray<Check.Problem>): ActivitySchemas.Activity["health"] => {
  if (problems.some(Check.isFailure)) return "failing"
  return problems.some(({ check }) => check !== "latency") ? "degraded" : problems.length > 0 ? "slow" : "ok"
}

const toIso = ({ now, unixMs }: Source, time: number): string => iso(Math.round(unixMs - now + time))

/** Says why the recent figures may lack calls. */
export const explainPartial = ({ ledger, now, shortfall }: Source): string | null => {
  const first = Minutes.numberOf(now) - Minutes.recent
  if (shortfall !== undefined) return shortfall
  if (ledger.gaps.some((minute) => minute >= first)) {
    return "a node stopped or was cut off before it reported all its calls"
  }
  const minutes = Math.ceil(now / Minutes.minuteMs)
  return minutes > Minutes.recent ? null : `the record began less than ${Math.max(1, minutes)} min ago`
}

export const summarize = (source: Source, name: string): ActivitySchemas.Activity => {
  const records = source.ledger.versionsOf(name)
  const lastAt = Math.max(...records.map(({ lastCalls }) => lastCalls.at(-1)?.[0] ?? -Infinity))
  return {
    ...sumRecent(source, records),
    health: healthOf(problemsOf(source, name)),
    lastCallAt: lastAt === -Infinity ? null : toIso(source, lastAt),
    partial: explainPartial(source)
  }
}

/** Lists the rows of each of the last `count` minutes that are on record. */
const byMinute = ({ ledger, now }: Source, name: string, count: number) => {
  const last = Minutes.numberOf(now)
  const first = Math.max(0, last - count + 1)
  const rows = Map.groupBy(ledger.versionsOf(name).flatMap((_) => Minutes.since(_.minutes, first)), (_) => _.minute)
  return Array.from({ length: last - first + 1 }, (_, at) => ({ minute: first + at, rows: rows.get(first + at) ?? [] }))
}

const countCalls = (rows: ReadonlyArray<CallSample.Figures>): number => rows.reduce((sum, { calls }) => sum + calls, 0)

/** Returns the calls of each of the last completed minutes, oldest first. */
export const trend = (source: Source, name: string): ReadonlyArray<number> =>
  byMinute(source, name, trendMinutes + 1).slice(0, -1).map(({ rows }) => countCalls(rows))

const sumStatuses = ({ now }: Source, records: Records): NonNullable<ActivitySchemas.History["statuses"]> => {
  const rows = records.flatMap((_) => _.latencies).filter((_) => _.minute >= Minutes.numberOf(now) - Minutes.recent)
  const count = (digit: number): number => rows.reduce((sum, { statuses }) => sum + (statuses?.[digit - 1] ?? 0), 0)
  return { "1xx": count(1), "2xx": count(2), "3xx": count(3), "4xx": count(4), "5xx": count(5) }
}

const sumWork = (source: Source, records: Records): NonNullable<ActivitySchemas.History["work"]> =>
  Array.from(Map.groupBy(records.flatMap(({ work = [] }) => work), ({ kind }) => kind), ([kind, all]) => {
    const successes = all.flatMap(({ succeededAt }) => succeededAt ?? [])
    return {
      kind,
      ...WorkRecord.sum(all.flatMap((each) => WorkRecord.recent(each, source.now))),
      lastSuccessAt: successes.length === 0 ? null : toIso(source, Math.max(...successes))
    }
  })

export const history = (source: Source, name: string): ActivitySchemas.History => {
  const records = source.ledger.versionsOf(name)
  const lastCalls = records.flatMap(({ lastCalls, version }) => lastCalls.map((call) => ({ call, version })))
  return {
    ...summarize(source, name),
    problems: problemsOf(source, name)
      .map(({ isWarning = false, message, remedy }) => ({ isWarning, text: message, remedy })),
    statuses: sumStatuses(source, records),
    work: sumWork(source, records),
    minutes: byMinute(source, name, Minutes.kept).map(({ minute, rows }) => {
      // Percentiles do not add up, so the busiest version's median stands for the minute.
      const p50Ms = rows.toSorted((a, b) => b.calls - a.calls)[0]?.p50Ms ?? null
      return {
        at: toIso(source, minute * Minutes.minuteMs),
        ...toFigures(rows, { p50Ms, p99Ms: Math.max(0, ...rows.map(({ p99Ms }) => p99Ms)) }),
        isPartial: source.ledger.gaps.includes(minute)
      }
    }),
    versions: records.map((record) => ({ version: record.version, ...sumRecent(source, [record]) }))
      .filter(({ calls, memoryMb }) => calls > 0 || memoryMb !== null).reverse(),
    lastCalls: lastCalls.sort((a, b) => b.call[0] - a.call[0]).slice(0, CallSample.maxLastCalls)
      .map(({ call: [at, ms, result], version }) => ({ at: toIso(source, at), version, ms, result }))
  }
}

export const totals = (
  source: Source,
  all: ReadonlyArray<{ readonly name: string; readonly activity: ActivitySchemas.Activity }>
): ActivitySchemas.Totals => {
  const sum = (read: (activity: ActivitySchemas.Activity) => number | boolean): number =>
    all.reduce((total, { activity }) => total + Number(read(activity)), 0)
  const first = Math.max(0, Minutes.numberOf(source.now) - 1)
  const rows = all.flatMap(({ name }) => source.ledger.versionsOf(name).flatMap((_) => Minutes.since(_.minutes, first)))
  return {
    calls: sum(({ calls }) => calls),
    errors: sum(({ errors }) => errors),
    abandoned: sum(({ abandoned }) => abandoned),
    perSecond: round(1000 * countCalls(rows) / Math.max(1000, source.now - first * Minutes.minuteMs)),
    failing: sum(({ health }) => health === "failing"),
    warnings: sum(({ health }) => health === "degraded" || health === "slow"),
    partial: explainPartial(source)
  }
}
