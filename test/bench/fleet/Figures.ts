/** Summarizes samples for the scenarios' reports. */
import * as Statistics from "../../../src/testing/simulator/Statistics.ts"

export const sum = (values: ReadonlyArray<number>): number => values.reduce((a, b) => a + b, 0)

export const quantile = (values: ReadonlyArray<number>, q: number): number =>
  Statistics.quantile(values.toSorted((a, b) => a - b), q)

export const tally = (values: ReadonlyArray<unknown>): string =>
  [...Map.groupBy(values, String)].map(([value, all]) => `${value} x${all.length}`).join(", ")

export const summarize = (replies: ReadonlyArray<{ readonly status: number; readonly ms: number }>): string =>
  `${tally(replies.map(({ status }) => status))}, p50 ${quantile(replies.map(({ ms }) => ms), 0.5).toFixed(0)} ms`
