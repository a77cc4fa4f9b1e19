/** A summary of one version's calls over a few seconds. Gateways produce samples, and the tiers add them up on their way
 * to the master. PURE. */
import * as CallHistogram from "./CallHistogram.ts"
import * as Causes from "./Causes.ts"
import * as Work from "./Work.ts"

/** `ok`, `abandoned`, a 5xx status, or the reason for a platform error. */
export type Result = string

/** `ms` is the time until the response began, or until the caller left. */
export type LastCall = readonly [at: number, ms: number, result: Result]

export const maxLastCalls = 10

/** A caller that leaves sooner than this says nothing about the function. */
export const stallMs = 2000

/** The figures that add up. */
export const sums = ["calls", "errors", "abandoned", "stalled", "stalledMs", "startMs", "queueMs", "execMs"] as const
/** The figures of which the largest is kept. */
export const peaks = ["longestMs", "memoryMb"] as const

/** - `stalled`, `stalledMs`: the calls that were abandoned after at least `stallMs`, and their total wait.
 * - `startMs`, `queueMs`, `execMs`: the calls' total time in each phase.
 * - `longestMs`: the longest execution that ended well.
 * - `memoryMb`: the size of the largest instance, or 0 if none was measured. */
export type Figures = Readonly<Record<typeof sums[number] | typeof peaks[number], number>>

export interface CallSample extends Figures {
  readonly name: string
  readonly version: string
  readonly latencies: CallHistogram.Buckets
  /** Oldest first. */
  readonly lastCalls: ReadonlyArray<LastCall>
  /** The calls in each status class, from 1xx to 5xx. */
  readonly statuses?: ReadonlyArray<number>
  readonly work?: ReadonlyArray<Work.Tally>
  readonly causes?: ReadonlyArray<Causes.Cause>
}

export const noFigures: Figures = {
  calls: 0,
  errors: 0,
  abandoned: 0,
  stalled: 0,
  stalledMs: 0,
  startMs: 0,
  queueMs: 0,
  execMs: 0,
  longestMs: 0,
  memoryMb: 0
}

export const addFigures = (a: Figures, b: Figures): Figures => {
  const total = { ...noFigures }
  for (const key of sums) total[key] = a[key] + b[key]
  for (const key of peaks) total[key] = Math.max(a[key], b[key])
  return total
}

export const mergeLastCalls = (a: ReadonlyArray<LastCall>, b: ReadonlyArray<LastCall>): ReadonlyArray<LastCall> =>
  [...a, ...b].sort(([x], [y]) => x - y).slice(-maxLastCalls)

export const noStatuses: ReadonlyArray<number> = [0, 0, 0, 0, 0]

export const addStatuses = (a = noStatuses, b = noStatuses): ReadonlyArray<number> =>
  noStatuses.map((_, at) => (a[at] ?? 0) + (b[at] ?? 0))

/** Adds two samples of the same version. */
export const add = (a: CallSample, b: CallSample): CallSample => ({
  name: a.name,
  version: a.version,
  ...addFigures(a, b),
  latencies: CallHistogram.addBuckets(a.latencies, b.latencies),
  lastCalls: mergeLastCalls(a.lastCalls, b.lastCalls),
  statuses: addStatuses(a.statuses, b.statuses),
  ...(a.work ?? b.work) && { work: Work.merge(a.work, b.work) },
  ...(a.causes ?? b.causes) && { causes: Causes.merge(a.causes, b.causes) }
})

/** Converts a sample's times to another clock. Between threads and nodes, they are relative to the moment of sending,
 * so that a wrong clock has no effect. */
export const shift = (self: CallSample, byMs: number): CallSample => ({
  ...self,
  lastCalls: self.lastCalls.map(([at, ms, result]) => [Math.round(at + byMs), ms, result]),
  ...self.work && { work: self.work.map((each) => Work.shift(each, byMs)) },
  ...self.causes && { causes: self.causes.map((each) => ({ ...each, at: Math.round(each.at + byMs) })) }
})
