/** Mergeable histograms of call latency per function. The buckets range from 0.1 ms to over an hour, and each bound is
 * 25% higher than the previous one. PURE.
 *
 * Invariants: M5 (at most `maxFunctions` are tracked, and one that has not been called lately is evicted). */
import * as Bounded from "../../os/Bounded.ts"
const minMs = 0.1
const log2Growth = Math.log2(1.25)
const bucketCount = 80
/** The gateway starts a histogram for each called version in every sample, and copying is the fastest way to do so. */
const noCounts: ReadonlyArray<number> = Array.from({ length: bucketCount }, () => 0)

export const maxFunctions = 10_000

export type InstanceEvent = "coldStarts" | "evictions"

export interface Buckets {
  /** The bucket index of `counts[0]`. */
  readonly first: number
  /** Number of calls in each latency bucket. */
  readonly counts: ReadonlyArray<number>
}

export interface CallHistogram extends Buckets, Partial<Readonly<Record<InstanceEvent, number>>> {
  readonly name: string
  readonly errors: number
}

export interface Sum extends Pick<CallHistogram, InstanceEvent> {
  readonly total: number
  readonly errors: number
  readonly p50Ms: number | null
  readonly p99Ms: number | null
}

interface Counted extends Record<InstanceEvent, number> {
  /** Whether it was used again since it was added, or since an eviction last passed it over. */
  isUsed: boolean
  errors: number
  readonly counts: Array<number>
}

export const noBuckets: Buckets = { first: 0, counts: [] }

export const makeCounts = (): Array<number> => noCounts.slice()

export const bucketOf = (ms: number): number =>
  ms <= minMs ? 0 : Math.min(bucketCount - 1, Math.ceil(Math.log2(ms / minMs) / log2Growth))

/** Returns a bucket's upper bound, rounded to three significant digits. */
const boundOf = (at: number): number => Number((minMs * 2 ** (at * log2Growth)).toPrecision(3))

/** Leaves out the empty buckets at both ends. */
export const trim = (counts: ReadonlyArray<number>): Buckets => {
  const first = Math.max(0, counts.findIndex((count) => count > 0))
  return { first, counts: counts.slice(first, counts.findLastIndex((count) => count > 0) + 1) }
}

const addTo = (sums: Array<number>, { counts, first }: Buckets): void =>
  counts.slice(0, bucketCount).forEach((count, at) => {
    const own = Math.min(bucketCount - 1, Math.max(0, first + at))
    sums[own] = (sums[own] ?? 0) + count
  })

export const addBuckets = (...all: ReadonlyArray<Buckets>): Buckets => {
  const sums = makeCounts()
  for (const each of all) addTo(sums, each)
  return trim(sums)
}

export class Histograms {
  readonly #all = new Map<string, Counted>()

  get size(): number {
    return this.#all.size
  }

  /** Records a completed call. */
  count(name: string, ms: number, isError: boolean): void {
    const known = this.#all.get(name)
    const counted = known ?? this.#begin(name)
    const at = bucketOf(ms)
    counted.counts[at] = (counted.counts[at] ?? 0) + 1
    counted.isUsed = known !== undefined
    if (isError) counted.errors++
  }

  retain(isWanted: (name: string) => boolean): void {
    for (const name of this.#all.keys()) if (!isWanted(name)) this.#all.delete(name)
  }

  countEvent(name: string, event: InstanceEvent): void {
    const counted = this.#all.get(name) ?? this.#begin(name)
    counted[event]++
  }

  add({ coldStarts = 0, counts, errors, evictions = 0, first, name }: CallHistogram): void {
    const counted = this.#all.get(name) ?? this.#begin(name)
    // Reinsert the entry to mark it as most recently used.
    this.#all.delete(name)
    this.#all.set(name, counted)
    counted.errors += errors
    counted.coldStarts += coldStarts
    counted.evictions += evictions
    addTo(counted.counts, { first, counts })
  }

  read(names: Iterable<string> = this.#all.keys()): ReadonlyArray<CallHistogram> {
    const tallies: Array<CallHistogram> = []
    for (const name of names) {
      const counted = this.#all.get(name)
      if (counted === undefined) continue
      const { coldStarts, counts, errors, evictions } = counted
      const events = coldStarts + evictions > 0 && { coldStarts, evictions }
      tallies.push({ name, errors, ...trim(counts), ...events })
    }
    return tallies
  }

  #begin(name: string): Counted {
    for (const [oldest, counted] of this.#all.size < maxFunctions ? [] : this.#all) {
      if (!counted.isUsed) break
      counted.isUsed = false
      Bounded.set(this.#all, oldest, counted, maxFunctions)
    }
    Bounded.trim(this.#all, maxFunctions - 1)
    const counted: Counted = {
      isUsed: false,
      errors: 0,
      coldStarts: 0,
      evictions: 0,
      counts: makeCounts()
    }
    this.#all.set(name, counted)
    return counted
  }
}

/** Returns the latency at a quantile between 0 and 1, or null if there were no calls. */
const quantile = ({ counts, first }: Buckets, share: number, offset = 0): number | null => {
  let left = counts.reduce((all, count) => all + count, 0) * share
  for (const [at, count] of counts.entries()) {
    left -= count
    if (left <= 0 && count > 0) return boundOf(first + at + offset)
  }
  return null
}

/** Returns the middle of the quantile's bucket, which is within 12% of the true value. */
export const estimate = (buckets: Buckets, share: number): number | null => quantile(buckets, share, -0.5)

export const sum = (tally: CallHistogram): Sum => {
  const total = tally.counts.reduce((all, count) => all + count, 0)
  const { coldStarts = 0, errors, evictions = 0 } = tally
  return {
    total,
    errors,
    coldStarts,
    evictions,
    p50Ms: quantile(tally, 0.5),
    p99Ms: quantile(tally, 0.99)
  }
}
