/** Reads or generates a workload, and turns it into timed calls. The generator's distributions are fitted to a sample
 * of Microsoft's Azure Functions Trace 2019 (CC BY); see README.md. */
import * as Schema from "effect/Schema"
import * as Fs from "node:fs"
import { gunzipSync } from "node:zlib"
import { sum } from "./Figures.ts"

/** One function. `calls` has a count for each minute. */
const Entry = Schema.Struct({ trigger: Schema.String, medianMs: Schema.Finite, calls: Schema.Array(Schema.Int) })
export type Entry = typeof Entry.Type
export type Target = Entry & { readonly name: string }

export interface Call {
  readonly target: Target
  /** Milliseconds since the replay began. */
  readonly at: number
}

export const read = (path: string): ReadonlyArray<Entry> => {
  const bytes = Fs.readFileSync(path)
  const text = new TextDecoder().decode(bytes[0] === 0x1f ? gunzipSync(bytes) : bytes)
  return Schema.decodeUnknownSync(Schema.Array(Entry))(JSON.parse(text))
}

/** The MINSTD generator. Changing it would move every call, so results would not compare with earlier ones. */
const makeRandom = (seed: number) => (): number => (seed = seed * 48_271 % 2_147_483_647) / 2_147_483_647

const length = 480
const maxInFlight = 10
/** The number of timers with each period in minutes. All of them fire in minute 1. */
const timersByPeriod = { 1: 36, 2: 8, 3: 8, 5: 52, 10: 18, 15: 16, 30: 8, 60: 26, 480: 10 }
const irregularTimers = 65
/** Other triggers can be periodic too, as when a monitor polls a URL. */
const polledByPeriod = { 5: 9, 15: 5, 60: 6 }
const irregularOthers = 233

/** Values at the quantiles in `shares`. Totals are calls in eight hours. */
const shares = [0, 0.1, 0.25, 0.5, 0.75, 0.9, 0.97, 0.99, 1]
const durationsMs = [1, 2, 31, 281, 1960, 10_652, 54_595, 145_147, 300_439]
const timerTotals = [1, 1, 1, 2, 12, 300, 5000, 28_800, 28_800]
const otherTotals = [1, 1, 4, 30, 260, 3800, 45_242, 178_604, 3_000_000]

/** Samples a distribution at even steps, so that every seed gets the same heavy tail. */
const sample = (values: ReadonlyArray<number>, count: number): ReadonlyArray<number> =>
  Array.from({ length: count }, (_, index) => {
    const share = (index + 0.5) / count
    const below = shares.findLastIndex((each) => each <= share)
    const [from = 0, to = 1] = shares.slice(below)
    const [low = 1, high = 1] = values.slice(below)
    return Math.round(low * (high / low) ** ((share - from) / (to - from)))
  })

/** Generates eight hours of 500 functions. */
export const generate = (seed: number): ReadonlyArray<Entry> => {
  const random = makeRandom(seed + 1)
  const shuffle = <A>(items: ReadonlyArray<A>): ReadonlyArray<A> =>
    items.map((item) => ({ item, key: random() })).sort((a, b) => a.key - b.key).map(({ item }) => item)
  const periodic = (counts: Readonly<Record<string, number>>): ReadonlyArray<Entry["calls"]> =>
    Object.entries(counts).flatMap(([period, count]) => {
      const calls = Array.from({ length }, (_, minute) => (minute - 1) % Number(period) === 0 ? 1 : 0)
      return Array.from({ length: count }, () => calls)
    })
  const scatter = (total: number): Entry["calls"] => {
    const calls = Array.from({ length }, () => 0)
    for (let call = 0; call < total; call++) {
      const minute = Math.floor(random() * length)
      calls[minute] = (calls[minute] ?? 0) + 1
    }
    return calls
  }
  const timers = [...periodic(timersByPeriod), ...sample(timerTotals, irregularTimers).map(scatter)]
  const all = [...timers, ...periodic(polledByPeriod), ...sample(otherTotals, irregularOthers).map(scatter)]
  const durations = shuffle(sample(durationsMs, all.length))
  return shuffle(all.map((calls, index) => {
    // The trace's busiest functions are short. A long one would keep hundreds of calls in flight.
    const medianMs = Math.min(durations[index] ?? 0, Math.ceil(maxInFlight * length * 60_000 / sum(calls)))
    return { trigger: index < timers.length ? "timer" : "http", medianMs, calls }
  }))
}

/** Selects the functions that are called in a window, and caps their durations at ten seconds. */
export const select = (
  entries: ReadonlyArray<Entry>,
  { every, from, minutes }: { readonly every: number; readonly from: number; readonly minutes: number }
): ReadonlyArray<Target> =>
  entries.filter((_, index) => index % every === 0).map(({ calls, medianMs, trigger }, index) => ({
    name: `f${index}`,
    trigger,
    medianMs: Math.min(medianMs, 10_000),
    calls: calls.slice(from, from + minutes)
  })).filter(({ calls }) => sum(calls) > 0)

/** Gives each call a time within its minute. Aligned timers fire on the minute, as cron does, and others at random. */
export const schedule = (targets: ReadonlyArray<Target>, seed: number, isAligned: boolean): ReadonlyArray<Call> => {
  const random = makeRandom(seed)
  return targets.flatMap((target) =>
    target.calls.flatMap((count, minute) =>
      Array.from({ length: count }, (_, index) => {
        const offset = isAligned && target.trigger === "timer" ? index / count + random() / 60 : random()
        return { target, at: 60_000 * (minute + offset) }
      })
    )
  ).sort((a, b) => a.at - b.at)
}
