/** Counts the calls that enter the cluster through this node: by version for the health reports, and by function for
 * the metrics. It also tallies other work, and the causes of failures. Counting a successful call allocates nothing.
 *
 * Invariants: M5 (the versions between two reports, and the functions with their own metrics, are bounded). */
import * as CallHistogram from "../../../contract/protocol/CallHistogram.ts"
import * as CallSample from "../../../contract/protocol/CallSample.ts"
import type * as Causes from "../../../contract/protocol/Causes.ts"
import * as Work from "../../../contract/protocol/Work.ts"
import { CauseCounter } from "./CauseCounter.ts"

/** Further functions share the series whose `function` label is empty. */
export const maxLabeled = 1000
/** A smaller change in the size of an idle function's instances is not reported. */
const memoryTolerance = 0.2

export interface Version {
  readonly name: string
  readonly version: string
}

/** A call's time until its response began, or until it ended without one. */
export interface Timing {
  totalMs: number
  startMs: number
  execMs: number
}

export interface Details extends Timing {
  /** The status that the caller received, or 0 if it left first. */
  sentStatus?: number
  url?: string
}

/** Masks a version's secrets in a text. */
export type Mask = (version: Version, text: string) => string

/** A function's figures since the node started. */
export type Totals = Record<"calls" | "errors" | "abandoned" | "startMs" | "queueMs" | "execMs", number>

export interface MeasuredPool {
  readonly manifest: Version
  readonly usedAt: number
  readonly slots: ReadonlyArray<{ readonly instance: { readonly memoryMb?: number } }>
}

class WorkCounter {
  isRunning = false
  #succeeded = 0
  #failed = 0
  #succeededAt = 0
  #streak = 0
  #failingSince = 0
  #failedAt = 0

  succeed(now: number, count = 1): void {
    this.#succeeded += count
    this.#succeededAt = now
    this.#streak = 0
  }

  fail(now: number, count = 1): void {
    if (this.#streak === 0) this.#failingSince = now
    this.#failed += count
    this.#streak += count
    this.#failedAt = now
  }

  toTally(kind: Work.Kind, now: number): Work.Tally {
    return Work.shift({
      kind,
      succeeded: this.#succeeded,
      failed: this.#failed,
      succeededAt: this.#succeeded > 0 ? this.#succeededAt : undefined,
      streak: this.#streak > 0 ? { count: this.#streak, since: this.#failingSince, until: this.#failedAt } : undefined,
      runningAt: this.isRunning ? now : undefined
    }, -now)
  }
}

class Tally {
  readonly statuses = CallSample.noStatuses.slice()
  readonly work = new Map<Work.Kind, WorkCounter>()
  causes: CauseCounter | undefined
  readonly figures = { ...CallSample.noFigures }
  readonly counts = CallHistogram.makeCounts()
  /** The last calls, as rings that `figures.calls` indexes. */
  readonly endedAt: Array<number> = []
  readonly durations: Array<number> = []
  readonly results: Array<CallSample.Result> = []
  readonly name: string
  readonly totals: Totals

  constructor(name: string, totals: Totals) {
    this.name = name
    this.totals = totals
  }

  toSample(version: string, now: number, mask: Mask): CallSample.CallSample {
    const { durations, endedAt, figures, name, results } = this
    const lastCalls = results.map((_, at): CallSample.LastCall => {
      const index = (figures.calls + at) % results.length
      return [Math.round((endedAt[index] ?? now) - now), Math.round(durations[index] ?? 0), results[index] ?? "ok"]
    })
    return {
      name,
      version,
      ...figures,
      latencies: CallHistogram.trim(this.counts),
      lastCalls,
      statuses: this.statuses,
      ...this.work.size > 0 && { work: Array.from(this.work, ([kind, counter]) => counter.toTally(kind, now)) },
      ...this.causes && { causes: this.causes.list((path) => mask({ name, version }, path)) }
    }
  }
}

const count = (totals: Totals, result: CallSample.Result, { execMs, startMs, totalMs }: Timing): void => {
  totals.calls++
  if (result === "abandoned") totals.abandoned++
  else if (result !== "ok") totals.errors++
  totals.startMs += startMs
  totals.execMs += execMs
  totals.queueMs += Math.max(0, totalMs - startMs - execMs)
}

export class CallSampler {
  readonly totals = new Map<string, Totals>()
  readonly #tallies = new Map<string, Tally>()
  readonly #reportedMb = new WeakMap<MeasuredPool, number>()
  #takenAt = 0

  record(manifest: Version, result: CallSample.Result, details: Details, now: number): void {
    const tally = this.#tallies.get(manifest.version) ?? this.#begin(manifest)
    if (tally === undefined) return
    const { counts, figures, statuses } = tally
    const { execMs, sentStatus = 0, totalMs, url } = details
    const statusClass = Math.min(5, Math.floor(sentStatus / 100)) - 1
    if (statusClass >= 0) statuses[statusClass] = (statuses[statusClass] ?? 0) + 1
    const index = figures.calls % CallSample.maxLastCalls
    tally.endedAt[index] = now
    tally.durations[index] = totalMs
    tally.results[index] = result
    const bucket = CallHistogram.bucketOf(totalMs)
    counts[bucket] = (counts[bucket] ?? 0) + 1
    count(figures, result, details)
    count(tally.totals, result, details)
    if (result === "ok" && execMs > figures.longestMs) figures.longestMs = execMs
    if (result === "ok" || (result === "abandoned" && totalMs < CallSample.stallMs)) return
    if (url !== undefined) this.blame(manifest, "call", "path", url)
    if (result !== "abandoned") return this.blame(manifest, "call", "reason", result)
    figures.stalled++
    figures.stalledMs += totalMs
  }

  /** Returns the counter for a kind of work, unless there are too many. */
  work(manifest: Version, kind: Work.Kind): WorkCounter | undefined {
    const work = (this.#tallies.get(manifest.version) ?? this.#begin(manifest))?.work
    const known = work?.get(kind)
    if (work === undefined || known !== undefined || work.size >= Work.maxKinds) return known
    return work.set(kind, new WorkCounter()).get(kind)
  }

  /** Counts a cause of a failure. A path may have a query, which is dropped. Any other text must already be masked. */
  blame(manifest: Version, kind: Causes.Kind, field: Causes.Field, text: string): void {
    const tally = this.#tallies.get(manifest.version) ?? this.#begin(manifest)
    if (tally === undefined) return
    const queryAt = field === "path" ? text.indexOf("?") : -1
    tally.causes ??= new CauseCounter()
    tally.causes.count(kind, field, queryAt < 0 ? text : text.slice(0, queryAt))
  }

  /** Returns the samples since they were last taken, with times relative to `now`. */
  take(pools: Iterable<MeasuredPool>, now: number, mask: Mask): ReadonlyArray<CallSample.CallSample> {
    const since = this.#takenAt
    this.#takenAt = now
    for (const pool of pools) {
      const mb = pool.slots.reduce((most, { instance }) => Math.max(most, instance.memoryMb ?? 0), 0)
      const reportedMb = this.#reportedMb.get(pool) ?? 0
      if (mb === 0 || (pool.usedAt < since && Math.abs(mb - reportedMb) <= memoryTolerance * reportedMb)) continue
      const tally = this.#tallies.get(pool.manifest.version) ?? this.#begin(pool.manifest)
      if (tally !== undefined) tally.figures.memoryMb = mb
      this.#reportedMb.set(pool, mb)
    }
    const samples = Array.from(this.#tallies, ([version, tally]) => tally.toSample(version, now, mask))
    this.#tallies.clear()
    return samples
  }

  #begin({ name, version }: Version): Tally | undefined {
    if (this.#tallies.size >= CallHistogram.maxFunctions) return undefined
    const label = this.totals.has(name) || this.totals.size < maxLabeled ? name : ""
    const totals = this.totals.get(label) ?? { calls: 0, errors: 0, abandoned: 0, startMs: 0, queueMs: 0, execMs: 0 }
    const tally = new Tally(name, totals)
    this.totals.set(label, totals)
    this.#tallies.set(version, tally)
    return tally
  }
}
