/** Percentiles with bootstrap confidence intervals. Samples within a run are correlated, so the bootstrap resamples
 * whole runs rather than individual samples. The bootstrap is seeded, which makes reports reproducible. PURE. */
import * as Prng from "../../library/swim/Prng.ts"

/** A percentile and its 95% confidence interval. */
export interface Percentile {
  readonly value: number
  readonly low: number
  readonly high: number
}

/** Summary statistics for one measurement, in the same unit as its samples. */
export interface Summary {
  /** The total number of samples across all runs. */
  readonly n: number
  readonly runs: number
  readonly mean: number
  readonly p50: Percentile
  readonly p90: Percentile
  readonly p99: Percentile
  readonly max: number
}

const resamples = 200
const maxSamples = 20_000
const quantiles = [0.5, 0.9, 0.99] as const

/** The quantile `q` (0 to 1) of sorted values, by nearest rank; NaN if there are none. */
export const quantile = (sorted: ArrayLike<number>, q: number): number =>
  sorted[Math.max(0, Math.ceil(q * sorted.length) - 1)] ?? Number.NaN

interface Sorted {
  readonly values: Float64Array
  readonly run: Uint32Array
}

/** Returns a sorted random subset of the samples. Picking samples at a fixed interval would be biased, since they
 * are ordered by time. */
const sort = (runs: ReadonlyArray<ArrayLike<number>>, part: number): Sorted => {
  const random = Prng.make(runs.length)
  const values: Array<number> = []
  const from: Array<number> = []
  for (const [run, samples] of runs.entries()) {
    for (let i = 0; i < samples.length; i++) {
      if (part < 1 && Prng.float(random) >= part) continue
      values.push(samples[i] ?? Number.NaN)
      from.push(run)
    }
  }
  const order = Uint32Array.from(values, (_, i) => i).sort((a, b) => (values[a] ?? 0) - (values[b] ?? 0) || a - b)
  return {
    values: Float64Array.from(order, (i) => values[i] ?? Number.NaN),
    run: Uint32Array.from(order, (i) => from[i] ?? 0)
  }
}

/** Bounds memory use by keeping a random subset of at most `most` samples. The largest sample is always kept. */
export const thin = (samples: ReadonlyArray<number>, most: number): ArrayLike<number> => {
  if (samples.length <= most) return samples
  const random = Prng.make(samples.length)
  const kept = new Float64Array(most)
  let max = -Infinity
  for (let i = 0; i < samples.length; i++) {
    const value = samples[i] ?? Number.NaN
    max = Math.max(max, value)
    const place = i < most ? i : Prng.below(random, i + 1)
    if (place < most) kept[place] = value
  }
  kept[0] = max
  return kept
}

/** Computes quantiles with run `r` weighted by `weights[r]`. */
const weighted = ({ run, values }: Sorted, weights: Uint32Array): Array<number> => {
  let total = 0
  for (const index of run) total += weights[index] ?? 0
  const found: Array<number> = []
  let sum = 0
  for (let i = 0; i < values.length && found.length < quantiles.length; i++) {
    sum += weights[run[i] ?? 0] ?? 0
    while (found.length < quantiles.length && sum >= Math.max(1, Math.ceil((quantiles[found.length] ?? 1) * total))) {
      found.push(values[i] ?? Number.NaN)
    }
  }
  return found
}

const percentile = (value: number, redrawn: Array<number>): Percentile => {
  redrawn.sort((a, b) => a - b)
  return { value, low: quantile(redrawn, 0.025), high: quantile(redrawn, 0.975) }
}

/** Summarizes samples grouped by run. Returns `undefined` if there are none. */
export const summary = (runs: ReadonlyArray<ArrayLike<number>>): Summary | undefined => {
  const filled = runs.filter((samples) => samples.length > 0)
  const n = filled.reduce((sum, samples) => sum + samples.length, 0)
  if (n === 0) return undefined
  const all = sort(filled, 1)
  const drawn = n > maxSamples ? sort(filled, maxSamples / n) : all
  const random = Prng.make(n)
  const redrawn: ReadonlyArray<Array<number>> = quantiles.map(() => [])
  const weights = new Uint32Array(filled.length)
  for (let i = 0; i < resamples; i++) {
    weights.fill(0)
    for (let k = 0; k < weights.length; k++) {
      const run = Prng.below(random, weights.length)
      weights[run] = (weights[run] ?? 0) + 1
    }
    for (const [place, value] of weighted(drawn, weights).entries()) redrawn[place]?.push(value)
  }
  const [p50, p90, p99] = quantiles.map((q, i) => percentile(quantile(all.values, q), redrawn[i] ?? []))
  const none: Percentile = { value: Number.NaN, low: Number.NaN, high: Number.NaN }
  const mean = all.values.reduce((sum, value) => sum + value, 0) / n
  const max = all.values[n - 1] ?? Number.NaN
  return { n, runs: filled.length, mean, p50: p50 ?? none, p90: p90 ?? none, p99: p99 ?? none, max }
}
