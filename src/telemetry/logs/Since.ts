/** Parses the start time of a log query: an ISO 8601 timestamp, or a duration before now such as `10m`. PURE. */
import * as DateTime from "effect/DateTime"
import * as Option from "effect/Option"

const units: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 }

/** Returns the time in epoch milliseconds. */
export const parse = (text: string, now: number): Option.Option<number> => {
  const ago = /^(\d{1,9})(ms|s|m|h|d)$/.exec(text)
  if (ago !== null) return Option.some(now - Number(ago[1]) * (units[ago[2] ?? ""] ?? 0))
  return /^\d{4}-\d\d-\d\d/.test(text) ? Option.map(DateTime.make(text), DateTime.toEpochMillis) : Option.none()
}

/** Formats a time as ISO 8601, or returns an empty string if it is invalid. */
export const format = (millis: number): string =>
  Option.match(DateTime.make(millis), { onNone: () => "", onSome: DateTime.formatIso })
