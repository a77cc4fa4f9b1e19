/** Judges a version's record: whether its calls fail, hang or have become slow. PURE. */
import type * as Manifest from "../../../contract/Manifest.ts"
import * as CallSample from "../../../contract/protocol/CallSample.ts"
import * as Causes from "../../../contract/protocol/Causes.ts"
import * as Versions from "../../stored/Versions.ts"
import type { Ledger } from "../activity/Ledger.ts"
import * as Minutes from "../activity/Minutes.ts"
import * as Slowdown from "../activity/Slowdown.ts"
import * as VersionRecord from "../activity/VersionRecord.ts"
import * as Blame from "./Blame.ts"
import * as Check from "./Check.ts"

export const check = "calls"

/** Failures count at once if there are this many, or twice as many among calls that work. */
export const minErrors = 5
/** Such a burst is forgotten after this long. */
const burstMs = 300_000
const { lastingMs, minStreak } = VersionRecord
/** A partial failure has at least this share of the calls, in this many minutes. */
export const partial = { share: 0.05, minutes: 3 }
/** Calls that usually take this share of their timeout are about to fail. */
const nearTimeout = 0.8

/** An instance that uses this share of its memory limit spends much of its time collecting garbage. */
const nearMemoryLimit = 0.8

export interface Counts {
  readonly total: number
  readonly errors: number
}

export const since = (before: Counts, after: Counts): Counts =>
  after.total < before.total ? after : { total: after.total - before.total, errors: after.errors - before.errors }

export const isFailing = ({ errors, total }: Counts): boolean => errors >= minErrors && 2 * errors > total

type Subject = VersionRecord.VersionRecord

export type InUse = Manifest.Manifest & Pick<Blame.Culprit, "alias">

/** Returns the manifest of a live, aliased or canary version, unless its function is stopped. */
export type FindInUse = (version: Pick<Subject, "name" | "version">) => InUse | undefined

const formatMs = (ms: number): string => ms < 1000 ? `${Math.round(ms)} ms` : `${(ms / 1000).toFixed(1)} s`

const inLogs = (name: string): string =>
  `Find the cause with \`shoal logs ${name} --status 5xx\` and \`shoal logs ${name} --level error\`.`

const onHangs = (name: string): string =>
  `See where they wait with \`shoal functions ${name}\`, and look for a request or a promise that never ends.`

const isError = (call: CallSample.LastCall): boolean => VersionRecord.isFailure(call) && call[2] !== "abandoned"

const findFailure = (record: Subject, { options }: Manifest.Manifest, now: number): Check.Problem | undefined => {
  const { failingSince, name } = record
  if (failingSince === null) return undefined
  const { calls, errors, isMostlyFailing, streak, total, unanswered } = VersionRecord.evidenceOf(record, now)
  const failed = calls.filter(VersionRecord.isFailure)
  const [failedAt = failingSince] = failed.at(-1) ?? []
  const lastedMs = Math.max(0, failedAt - failingSince)
  const isLasting = VersionRecord.findLastingFailure(record, now) !== undefined
  const inRow = streak.filter(isError).length
  const isBurst = now - failedAt < burstMs &&
    (inRow >= (errors === total ? minErrors : 2 * minErrors) || (isMostlyFailing && errors >= 2 * minErrors))
  if (!isLasting && !isBurst) return undefined
  const waits = failed.filter((call) => !isError(call)).map(([, ms]) => ms)
  const hangs = 2 * waits.length > failed.length
  // Its owner has declared that the function's calls stay open.
  if (hangs && options?.connections?.streams === true) return undefined
  const count = isMostlyFailing && errors + unanswered >= streak.length
    ? `${errors + unanswered} of the last ${total}`
    : `${streak.length} of the last ${streak.length}`
  const problem = hangs
    ? Check.failure(
      check,
      name,
      `${count} calls to ${name} got no response, and their callers left after up to ${formatMs(Math.max(...waits))}`,
      onHangs(name)
    )
    : Check.failure(check, name, `${count} calls to ${name} failed`, inLogs(name))
  return { ...problem, lastedMs }
}

/** Ignores the calls of a lasting failure, which would otherwise cause a warning after its repair. */
const findPartialFailure = (
  record: Subject,
  { options }: Manifest.Manifest,
  now: number
): Check.Problem | undefined => {
  const { failedUntil = -Infinity, name } = record
  const patienceMs = options?.connections?.streams === true ? Infinity : VersionRecord.patienceOf(record, now)
  const describe = (errors: number, failed: number, total: number): Check.Problem =>
    2 * errors >= failed
      ? Check.warning(check, name, `${failed} of ${total} recent calls to ${name} failed`, inLogs(name))
      : Check.warning(check, name, `${failed} of ${total} recent calls to ${name} got no response`, onHangs(name))
  const countFailed = (row: Minutes.Minute): number =>
    row.errors + VersionRecord.countUnanswered(record, row, { now, patienceMs })
  // A minute in which everything failed was an outage.
  const affected = VersionRecord.recent(record, now).filter(({ minute }) =>
    minute > Minutes.numberOf(failedUntil + Minutes.minuteMs / 2)
  )
    .filter((row) => countFailed(row) >= Math.max(1, partial.share * row.calls) && countFailed(row) < row.calls)
  const sum = affected.reduce<CallSample.Figures>(CallSample.addFigures, CallSample.noFigures)
  const count = affected.reduce((total, row) => total + countFailed(row), 0)
  const isCurrent = affected.some(({ minute }) => minute >= Minutes.numberOf(now) - 1)
  if (isCurrent && affected.length >= partial.minutes && count >= minErrors) {
    return { ...describe(sum.errors, count, sum.calls), lastedMs: lastingMs }
  }
  // A rare function has too few calls in a minute.
  const calls = VersionRecord.outcomesOf(record, now)
    .filter(([at, ms, result]) => at > failedUntil && (result !== "abandoned" || ms >= patienceMs))
  const failed = calls.filter(VersionRecord.isFailure)
  const spanMs = (failed.at(-1)?.[0] ?? 0) - (failed[0]?.[0] ?? 0)
  const isRepeated = failed.length >= minStreak && spanMs >= partial.minutes * Minutes.minuteMs &&
    VersionRecord.countRuns(calls) > 1 && calls.slice(-4).some(VersionRecord.isFailure)
  return isRepeated ? describe(failed.filter(isError).length, failed.length, record.lastCalls.length) : undefined
}

const findPossibleHang = (record: Subject, { options }: Manifest.Manifest, now: number): Check.Problem | undefined => {
  const { name } = record
  const count = VersionRecord.countUnfinished(record, now)
  if (count === 0 || options?.connections?.streams === true) return undefined
  const message = `the last ${count} calls to ${name} have not finished, and their callers have left`
  const remedy = `${onHangs(name)} If they are meant to take minutes, start them as jobs.`
  return { ...Check.warning(check, name, message, remedy), lastedMs: lastingMs }
}

const adviseOn = (name: string, { execMs, queueMs, startMs }: CallSample.Figures): readonly [string, string] =>
  execMs >= Math.max(queueMs, startMs)
    ? ["in the function", `Check the services that it calls, and \`shoal logs ${name}\`.`]
    : startMs >= queueMs
    ? ["waiting for a start", `Add memory, or keep it running with \`shoal update ${name} --min-instances 1\`.`]
    : ["waiting for a free instance", "Raise its --concurrency or --instances, or add a node."]

const findSlowdown = (
  record: Subject,
  { limits, options }: Manifest.Manifest,
  now: number
): Check.Problem | undefined => {
  const { lastCalls, name, speed } = record
  const [at = -Infinity] = lastCalls.at(-1) ?? []
  const row = Minutes.since(record.minutes, Minutes.numberOf(at)).findLast(({ calls }) => calls > 0)
  if (row === undefined || now - at > Minutes.kept * Minutes.minuteMs) return undefined
  const isTypical = (holds: (ms: number) => boolean): boolean =>
    lastCalls.length >= minStreak &&
    2 * lastCalls.slice(-5).filter(([, ms]) => holds(ms)).length > Math.min(5, lastCalls.length)
  const [where, remedy] =
    record.memoryMb >= nearMemoryLimit * limits.memoryMb && row.execMs >= row.queueMs + row.startMs
      ? [
        `in the function, which uses ${Math.round(record.memoryMb)} of its ${limits.memoryMb} MiB of memory`,
        `Look for a memory leak in ${name}, or raise its --memory. Also check the services that it calls.`
      ]
      : adviseOn(name, row)
  const message = `calls to ${name} take ${formatMs((row.startMs + row.queueMs + row.execMs) / row.calls)}`
  if (Slowdown.isSustained(speed, row) && isTypical((ms) => Slowdown.isSlow(speed, ms))) {
    return Check.warning("latency", name, `${message} instead of ${formatMs(speed.usualMs)}, mostly ${where}`, remedy)
  }
  // An app's default timeout allows for long polls.
  const mayPoll = options?.connections?.streams === true || Versions.allowsActiveResponse({ limits, options })
  const answered = lastCalls.filter((call) => !VersionRecord.isFailure(call))
  const isNear = answered.length >= minStreak && answered.every(([, ms]) => ms >= nearTimeout * limits.timeoutMs) &&
    at - (record.minutes[0] ?? 0) * Minutes.minuteMs >= lastingMs
  return mayPoll || !isNear ? undefined : Check.warning(
    "latency",
    name,
    `${message}, mostly ${where}, and time out after ${formatMs(limits.timeoutMs)}`,
    `${remedy} If they are meant to take that long, raise its --timeout.`
  )
}

/** A version that fails gets no warnings, because its latency is meaningless. */
export const judge = (record: Subject, manifest: InUse, now: number): ReadonlyArray<Check.Problem> => {
  const failure = findFailure(record, manifest, now)
  const found = failure === undefined
    ? [
      findPartialFailure(record, manifest, now) ?? findPossibleHang(record, manifest, now),
      findSlowdown(record, manifest, now)
    ]
    : [failure]
  const culprit = { name: record.name, version: record.version, alias: manifest.alias }
  return found.filter((each) => each !== undefined).map((each) => {
    const cause = each.check === check ? Causes.describe(record.causes, "call") : ""
    return Blame.assign(culprit, { ...each, message: `${each.message} (${Blame.describe(culprit)})${cause}` })
  })
}

/** Judges the versions that are in use, in the order of their names. */
export const examine = (ledger: Ledger, now: number, find: FindInUse): ReadonlyArray<Check.Problem> =>
  [...ledger.names()].sort().flatMap((name) => ledger.versionsOf(name)).flatMap((record) => {
    const manifest = find(record)
    return manifest === undefined ? [] : judge(record, manifest, now)
  })
