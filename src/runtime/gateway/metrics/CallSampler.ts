/** Counts the calls that enter the cluster through this node: by version for the health reports, and by function for
 * the metrics. Counting a call allocates nothing.
 *
 * Invariants: M5 (the versions between two reports, and the functions with their own metrics, are bounded). */
import * as CallHistogram from "../../../platform/functions/protocol/CallHistogram.ts"
import * as CallSample from "../../../platform/functions/protocol/CallSample.ts"
import type * as Link from "../../../platform/functions/protocol/Link.ts"

/** Further functions share the series whose `function` label is empty. */
export const maxLabeled = 1000
/** A smaller change in the size of an idle function's instances is not reported. */
const memoryTolerance = 0.2

type Version = Pick<Link.Version, "name" | "version">

/** A call's time until its response began, or until it ended without one. */
export interface Timing {
  totalMs: number
  startMs: number
  execMs: number
}

/** A function's figures since the node started. */
export type Totals = Record<"calls" | "errors" | "abandoned" | "startMs" | "queueMs" | "execMs", number>

export interface MeasuredPool {
  readonly manifest: Version
  readonly usedAt: number
  readonly slots: ReadonlyArray<{ readonly instance: { readonly memoryMb?: number } }>
}

class Tally {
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

  toSample(version: string, now: number): CallSample.CallSample {
    const { durations, endedAt, figures, name, results } = this
    const lastCalls = results.map((_, at): CallSample.LastCall => {
      const index = (figures.calls + at) % results.length
      return [Math.round((endedAt[index] ?? now) - now), Math.round(durations[index] ?? 0), results[index] ?? "ok"]
    })
    return { name, version, ...figures, latencies: CallHistogram.trim(this.counts), lastCalls }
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

  record(manifest: Version, result: CallSample.Result, timing: Timing, now: number): void {
    const tally = this.#tallies.get(manifest.version) ?? this.#begin(manifest)
    if (tally === undefined) return
    const { counts, figures } = tally
    const { execMs, totalMs } = timing
    const index = figures.calls % CallSample.maxLastCalls
    tally.endedAt[index] = now
    tally.durations[index] = totalMs
    tally.results[index] = result
    const bucket = CallHistogram.bucketOf(totalMs)
    counts[bucket] = (counts[bucket] ?? 0) + 1
    count(figures, result, timing)
    count(tally.totals, result, timing)
    if (result === "ok" && execMs > figures.longestMs) figures.longestMs = execMs
    if (result === "abandoned" && totalMs >= CallSample.stallMs) {
      figures.stalled++
      figures.stalledMs += totalMs
    }
  }

  /** Returns the samples since they were last taken, with times relative to `now`. */
  take(pools: Iterable<MeasuredPool>, now: number): ReadonlyArray<CallSample.CallSample> {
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
    const samples = Array.from(this.#tallies, ([version, tally]) => tally.toSample(version, now))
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
