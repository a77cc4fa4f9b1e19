/** Aggregates many runs of a scenario into percentiles, false positive rates, traffic and violations. PURE. */
import type { Violation } from "./Invariants.ts"
import type { Point } from "./Measures.ts"
import type * as Plan from "./Plan.ts"
import * as Statistics from "./Statistics.ts"
import type { Outcome } from "./Trial.ts"

/** A run that violated an invariant. */
export interface Failure {
  readonly seed: number
  readonly violations: ReadonlyArray<Violation>
}

/** The accumulated results of a scenario. Add runs with `add`. */
export interface Series {
  /** The first run's plan, used to describe the series. */
  readonly plan: Plan.Plan
  /** Samples keyed by measurement name, with one array per run. Each array holds at most 10,000 samples. */
  readonly samples: Map<string, Array<ArrayLike<number>>>
  readonly failures: Array<Failure>
  readonly packets: Array<number>
  readonly bytes: Array<number>
  readonly streamBytes: Array<number>
  readonly rejected: Map<string, number>
  readonly undelivered: Map<string, number>
  runs: number
  falseDeaths: number
  falseDeathViews: number
  suspicions: number
  memberHours: number
  lasted: number
  steps: number
  /** The first run's convergence over time. */
  points: ReadonlyArray<Point>
  /** A combined hash of every run's trace (M7). */
  trace: number
}

/** Creates an empty series. */
export const make = (plan: Plan.Plan): Series => ({
  plan,
  samples: new Map(),
  failures: [],
  packets: [],
  bytes: [],
  streamBytes: [],
  rejected: new Map(),
  undelivered: new Map(),
  runs: 0,
  falseDeaths: 0,
  falseDeathViews: 0,
  suspicions: 0,
  memberHours: 0,
  lasted: 0,
  steps: 0,
  points: [],
  trace: 0
})

const maxSamplesPerRun = 10_000

const count = (into: Map<string, number>, from: ReadonlyArray<readonly [string, number]>): void => {
  for (const [reason, times] of from) into.set(reason, (into.get(reason) ?? 0) + times)
}

/** Adds the outcome of a run. */
export const add = (self: Series, outcome: Outcome): void => {
  self.runs++
  for (const [name, samples] of Object.entries(outcome.samples)) {
    const runs = self.samples.get(name)
    const kept = Statistics.thin(samples, maxSamplesPerRun)
    if (runs === undefined) self.samples.set(name, [kept])
    else runs.push(kept)
  }
  if (outcome.violations.length > 0) {
    self.failures.push({ seed: outcome.plan.seed, violations: outcome.violations })
  }
  self.packets.push(outcome.packetsPerSecond)
  self.bytes.push(outcome.bytesPerSecond)
  self.streamBytes.push(outcome.streamBytesPerSecond)
  count(self.rejected, outcome.rejected)
  count(self.undelivered, outcome.undelivered)
  self.falseDeaths += outcome.falseDeaths
  self.falseDeathViews += outcome.falseDeathViews
  self.suspicions += outcome.suspicions
  self.memberHours += outcome.memberHours
  self.lasted += outcome.lasted
  self.steps += outcome.steps
  if (self.runs === 1) self.points = outcome.points
  self.trace = (Math.imul(self.trace, 31) + outcome.trace) >>> 0
}

/** One measurement in a report. */
export interface Row {
  readonly name: string
  readonly unit: "ms" | "1/s" | "B/s"
  readonly summary: Statistics.Summary
}

/** Reports list measurements in the order the events occur. */
const order = ["join", "leave", "crash", "update", "broadcast"].flatMap((kind) =>
  ["contact", "suspected", "first", "member", "all", "spread", "overtaken"].map((part) => `${kind}.${part}`)
).concat("known", "converged")

/** Summarizes all measurements, in report order. */
export const rows = (self: Series): Array<Row> => {
  const found: Array<Row> = []
  const push = (name: string, unit: Row["unit"], runs: ReadonlyArray<ArrayLike<number>>): void => {
    const summary = Statistics.summary(runs)
    if (summary !== undefined) found.push({ name, unit, summary })
  }
  for (const name of order) {
    const runs = self.samples.get(name)
    if (runs !== undefined) push(name, "ms", runs)
  }
  push("packets per member", "1/s", self.packets.map((value) => [value]))
  push("bytes per member", "B/s", self.bytes.map((value) => [value]))
  push("stream bytes per member", "B/s", self.streamBytes.map((value) => [value]))
  return found
}

/** How often healthy members were declared dead. */
export interface Rate {
  readonly deaths: number
  readonly memberHours: number
  readonly perMemberHour: number
  /** The upper bound of the rate, at 95% confidence. */
  readonly below: number
}

/** Computes the false positive rate per member-hour. */
export const falseDeathRate = (self: Series): Rate => {
  const { falseDeaths: deaths, memberHours } = self
  // Poisson upper bound: the rule of three for zero events, otherwise the Wilson-Hilferty approximation.
  const k = deaths + 1
  const most = deaths === 0 ? 3 : k * (1 - 1 / (9 * k) + 1.645 / (3 * Math.sqrt(k))) ** 3
  const per = (value: number): number => memberHours === 0 ? 0 : value / memberHours
  return { deaths, memberHours, perMemberHour: per(deaths), below: per(most) }
}
